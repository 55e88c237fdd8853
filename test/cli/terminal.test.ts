import { expect, test } from 'vitest'
import { escapeControls, escapeControlsInLines } from '../../src/cli/support/text.ts'
import { confirm } from '../../src/cli/support/confirm.ts'
import { type Io, note, noteLines } from '../../src/cli/support/io.ts'

for (const [text, one, lines] of [
  ['plain, ünïcödé, 日本 🚀', 'plain, ünïcödé, 日本 🚀', undefined],
  ['a\nb\tc', 'a\\u000ab\\u0009c', 'a\nb\tc'],
  ['\r\b\0\x7f', '\\u000d\\u0008\\u0000\\u007f', undefined],
  ['\x1b]0;title\x07', '\\u001b]0;title\\u0007', undefined],
  ['\x9b31m', '\\u009b31m', undefined],
  ['a\u202eb\u2066c\u200f\u2028', 'a\\u202eb\\u2066c\\u200f\\u2028', undefined],
] as const)
  test(JSON.stringify(text), () => {
    expect(escapeControls(text)).toBe(one)
    expect(escapeControlsInLines(text)).toBe(lines ?? one)
  })

test('a name with a line break cannot add a line to a note or a question', async () => {
  let written = ''
  const io = { stdin: {}, stderr: { write: (text: string) => (written += text) }, env: {} } as unknown as Io
  note(io, 'a\nb was removed')
  noteLines(io, 'two\nlines')
  expect(written).toBe('a\\u000ab was removed\ntwo\nlines\n')
  await expect(confirm(io, 'Remove a\nb?')).rejects.toThrow('Remove a\\u000ab?')
})
