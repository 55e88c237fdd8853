import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { type Document, LineCounter, parseDocument } from 'yaml'
import { finish } from '../../../src/base/util/steps.ts'
import { readDocument } from '../../../src/node/config/yaml-document.ts'

const pieces = [
  'a: ',
  'b',
  '1',
  '- ',
  '\n',
  '\n  ',
  '[',
  ']',
  '{',
  '}',
  ', ',
  '"',
  '# c',
  '---\n',
  '...\n',
  '|',
  '!x ',
  '\t',
]

function summaryOf({ contents, errors, warnings }: Document) {
  return { contents, faults: [...errors, ...warnings].map(({ code, pos }) => [code, pos]) }
}

test('gives the same document, errors and lines as the library', async () => {
  await fc.assert(
    fc.property(fc.array(fc.constantFrom(...pieces), { maxLength: 20 }), (chosen) => {
      const text = chosen.join('')
      const [lines, lineCounter] = [new LineCounter(), new LineCounter()]
      const expected = parseDocument(text, { lineCounter, prettyErrors: false, stringKeys: true, uniqueKeys: false })
      expect(summaryOf(finish(readDocument(text, lines)))).toEqual(summaryOf(expected))
      // The library stops counting after the second document.
      expect(lines.lineStarts.slice(0, lineCounter.lineStarts.length)).toEqual(lineCounter.lineStarts)
    }),
    { numRuns: 500 },
  )
})

test('a long file takes many steps', () => {
  expect([...readDocument('- { a: 1 }\n'.repeat(1000), new LineCounter())].length).toBeGreaterThan(10)
})
