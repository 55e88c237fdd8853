import { Composer, type CST, type Document, Lexer, type LineCounter, Parser, YAMLParseError } from 'yaml'
import type { Steps } from '../../base/util/steps.ts'

const lexemesPerStep = 512

/** As `parseDocument` of the library, in steps: a file with thousands of rules takes a second, and a reload must not block clients. */
export function* readDocument(text: string, lines: LineCounter): Steps<Document.Parsed> {
  const parser = new Parser(lines.addNewLine)
  const tokens: CST.Token[] = []
  let count = 0
  lines.addNewLine(0)
  for (const lexeme of new Lexer().lex(text)) {
    tokens.push(...parser.next(lexeme))
    if (++count % lexemesPerStep === 0) yield
  }
  tokens.push(...parser.end())
  // `uniqueKeys` compares each key with all others, which takes minutes for many tenants; see `repeatedKeys`.
  const [document, second] = new Composer({ stringKeys: true, uniqueKeys: false }).compose(tokens, true, text.length)
  if (second) {
    const [start, end] = second.range
    document!.errors.push(new YAMLParseError([start, end], 'MULTIPLE_DOCS', 'Source contains multiple documents'))
  }
  yield
  return document!
}
