// The parser of protobufjs rounds and misreads defaults, and refuses some files that protoc accepts. So it gets an adapted text.

/** Holds the tokens of `[default = …]`, as Base64 of their JSON. */
const defaultOption = '(default)'
const tokenPattern = /\/\/[^\n]*|\/\*[^]*?(?:\*\/|$)|"(?:[^"\\]|\\[^])*"?|'(?:[^'\\]|\\[^])*'?|[\w.]+|\S/g

interface Token {
  text: string
  /** The white space and comments before it, which keep the line numbers of errors. */
  readonly gap: string
}

/** @throws Error for a construct that the library cannot read */
export function adaptedSource(source: string): string {
  const tokens = tokensOf(source)
  const text = (at: number): string => tokens[at]?.text ?? ''
  /** Removes the tokens before the next end of a value. */
  const cut = (start: number): string[] => {
    const removed: string[] = []
    for (let at = start; at < tokens.length && !/^[,;\]]$/.test(text(at)); at++) {
      removed.push(text(at))
      tokens[at]!.text = ''
    }
    return removed
  }
  const blocks: ('option' | 'oneof' | 'other')[] = []
  let head = ''
  for (const [at, token] of tokens.entries()) {
    const [block, before] = [blocks.at(-1), text(at - 1)]
    const beginsStatement = at === 0 || /^[;{}]$/.test(before)
    if (block === 'option') token.text = token.text === '<' ? '{' : token.text === '>' ? '}' : token.text
    if (token.text === '{')
      blocks.push(block === 'option' || before === '=' ? 'option' : text(at - 2) === 'oneof' ? 'oneof' : 'other')
    else if (token.text === '}') blocks.pop()
    else if (token.text === 'package' && beginsStatement && block === undefined)
      head += `package ${cut(at).slice(1).join(' ')};`
    else if (token.text === 'group' && beginsStatement && block === 'oneof')
      throw new Error(`the group ${text(at + 1)} is in a oneof; declare it as a message, and a field of that type`)
    else if (token.text === 'default' && text(at + 1) === '=' && /^(?:\[|,|option)$/.test(before)) {
      const literal = Buffer.from(JSON.stringify(cut(at).slice(2))).toString('base64')
      token.text = `${defaultOption} = "${literal}"`
    }
  }
  return head + tokens.map((token) => token.gap + token.text).join('')
}

/** @param options of a field that was parsed from `adaptedSource` */
export function defaultTokens(options: Record<string, unknown> | undefined): string[] | undefined {
  const literal = options?.[defaultOption]
  return typeof literal === 'string' ? (JSON.parse(Buffer.from(literal, 'base64').toString()) as string[]) : undefined
}

function tokensOf(source: string): Token[] {
  const tokens: Token[] = []
  let end = 0
  for (const { 0: text, index } of source.matchAll(tokenPattern)) {
    if (text.startsWith('//') || text.startsWith('/*')) continue
    tokens.push({ text, gap: source.slice(end, index) })
    end = index + text.length
  }
  return [...tokens, { text: '', gap: source.slice(end) }]
}
