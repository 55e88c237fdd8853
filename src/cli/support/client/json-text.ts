// Formats JSON without parsing it. Even with `JSON.rawJSON`, parsing would sort numeric keys and hide repeated ones, and
// `JSON.stringify` lacks the layout of mosquitto_sub. Regular expressions get only short texts, because long ones overflow their stack.

/** Valid JSON without the space between its tokens. */
export function compactJson(text: string): string {
  let compact = ''
  for (const part of splitAtStrings(text)) compact += part.startsWith('"') ? part : part.replace(/[ \t\r\n]/g, '')
  return compact
}

/** Indents valid JSON as mosquitto_sub does: each member of an object has its line, lists stay on one. */
export function prettyJson(text: string): string {
  const open: string[] = []
  let pretty = ''
  let before = ''
  const add = (token: string): void => {
    if (token === '}' || token === ']') open.pop()
    if (token === '}' || before === '{' || (before === ',' && open.at(-1) === '{'))
      pretty += `\n${'\t'.repeat(Math.min(open.length, maxTabs))}`
    else if (before === ',') pretty += ' '
    pretty += token === ':' ? ':\t' : token
    if (token === '{' || token === '[') open.push(token)
    before = token
  }
  for (const part of splitAtStrings(text)) {
    if (part.startsWith('"')) add(part)
    else for (const [token] of part.matchAll(/[{}[\],:]|[^{}[\],:\s]{1,1000}/g)) add(token)
  }
  return pretty
}

// Deeper levels are not indented further: the text of a small payload with many levels would be very long.
const maxTabs = 32

/** The strings, with their quotes, and what is between them. */
function* splitAtStrings(text: string): Generator<string, void> {
  let at = 0
  for (let quote = text.indexOf('"'); quote >= 0; quote = text.indexOf('"', at)) {
    if (quote > at) yield text.slice(at, quote)
    at = endOfString(text, quote)
    yield text.slice(quote, at)
  }
  if (at < text.length) yield text.slice(at)
}

/** The position after the closing quote: the first one behind an even number of backslashes. */
function endOfString(text: string, start: number): number {
  for (let quote = text.indexOf('"', start + 1); ; quote = text.indexOf('"', quote + 1)) {
    let escapes = quote
    while (text[escapes - 1] === '\\') escapes--
    if ((quote - escapes) % 2 === 0) return quote + 1
  }
}
