import { truncateSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { loadConfig } from '../../../../src/node/config/config.ts'
import { readTextFile, readTextPieces } from '../../../../src/cli/support/read-file.ts'
import { decodeText, readText, textPieces } from '../../../../src/base/platform/files/read-file.ts'
import { temporaryFolder } from '../../../support/broker.ts'

const utf16 = (text: string): Buffer => Buffer.concat([Buffer.from([0xff, 0xfe]), Buffer.from(text, 'utf16le')])

/** The same text with different encodings and line ends. */
const savedAs: readonly (readonly [name: string, (text: string) => Buffer])[] = [
  ['UTF-8', (text) => Buffer.from(text)],
  ['UTF-8 with a byte order mark', (text) => Buffer.from(`\ufeff${text}`)],
  ['UTF-16 LE', utf16],
  ['UTF-16 BE', (text) => utf16(text).swap16()],
  ['Windows-1252', (text) => Buffer.from(text, 'latin1')],
  ['lines that end with CR LF', (text) => Buffer.from(text.replaceAll('\n', '\r\n'))],
  ['lines that end with CR', (text) => Buffer.from(text.replaceAll('\n', '\r'))],
]

const hash = `$7$101$${Buffer.alloc(12, 7).toString('base64')}$${Buffer.alloc(64, 9).toString('base64')}`

describe('reads users, passwords and rules with umlauts from a file saved as', () => {
  for (const [name, saved] of savedAs)
    test(name, () => {
      const folder = temporaryFolder()
      const write = (file: string, text: string): void =>
        writeFileSync(join(folder, file), saved(text), { mode: 0o600 })
      write('passwd', `# Geräte\njürgen:${hash}\nuwe:${hash}\n`)
      write('acl', '# Geräte\nuser jürgen\ntopic read gerät/#\n')
      write('users.yaml', `users:\n  zoë:\n    password: "${hash}"\n\n  uwe:\n    password: "${hash}"\n`)
      write('token', 't0ken\n')
      write(
        'godwit.yaml',
        'auth:\n  users: users.yaml\n  mosquitto: { password_file: passwd, acl_file: acl }\n' +
          '  http: { url: "http://127.0.0.1:1/ü", tokenFile: token }\n',
      )
      const config = join(folder, 'godwit.yaml')
      const { auth } = loadConfig({ flags: { config }, env: {}, readFile: readTextFile, readPieces: readTextPieces })
      expect([...auth!.mosquitto!.keys()]).toEqual(['jürgen', 'uwe'])
      expect([...auth!.users!.users.keys()]).toEqual(['zoë', 'uwe'])
      expect(auth!.acl!.stages[0]!.statements).toMatchObject([
        { who: { users: ['jürgen'] }, patterns: [{ text: 'gerät/#' }] },
      ])
      expect(auth!.warnings.length).toBe(name === 'Windows-1252' ? 3 : 0)
      expect(auth!.http).toMatchObject({ token: 't0ken', url: 'http://127.0.0.1:1/ü' })
    })
})

test('reads a file to which programs with different encodings have appended', () => {
  const bytes = Buffer.concat([Buffer.from('日本\n'), Buffer.from([0x80, 0xfc, 0x0a]), Buffer.from('ü')])
  expect(decodeText(bytes)).toBe('日本\n€ü\nü')
  for (const empty of [[], [0xff, 0xfe], [0xef, 0xbb, 0xbf]]) expect(decodeText(Buffer.from(empty))).toBe('')
})

test('a byte order mark of UTF-8 does not prevent a later line in Windows-1252', () => {
  expect(decodeText(Buffer.concat([Buffer.from('\ufeffzoë\n'), Buffer.from('jürgen', 'latin1')]))).toBe('zoë\njürgen')
})

test('substitutes no character for invalid UTF-16', () => {
  expect(() => decodeText(utf16('an\ud800na:x\n'))).toThrow('it is not valid UTF-16')
})

test('an error names its line, also in a later chunk', () => {
  const chunks = [Buffer.from('a\r\nb\r'), Buffer.from('\nc\nj\x81rgen\n', 'latin1')]
  expect(() => [...textPieces(chunks)]).toThrow(expect.objectContaining({ line: 4 }))
})

test('returns the same text for chunks of any length', async () => {
  const text = fc.array(fc.constantFrom('a', 'ü', '€', '日', '😀', '\n', '\r', '\r\n', '#'), { maxLength: 30 })
  await fc.assert(
    fc.property(text, fc.constantFrom(...savedAs.slice(0, 4)), fc.nat(7), (parts, [, saved], more) => {
      const bytes = saved(parts.join(''))
      const chunks = [bytes.subarray(0, 3)]
      for (let at = 3; at < bytes.length; at += more + 1) chunks.push(bytes.subarray(at, at + more + 1))
      expect([...textPieces(chunks)].join('')).toBe(parts.join('').replace(/\r\n?/g, '\n'))
    }),
  )
})

test.each([
  ['gzip', '\x1f\x8b\x08\0'],
  ['ZIP', 'PK\x03\x04'],
  ['xz', '\xfd7zXZ\0'],
  ['Zstandard', '\x28\xb5\x2f\xfd'],
  ['7z', '7z\xbc\xaf'],
  ['tar', `${'users.csv'.padEnd(257, '\0')}ustar\x0000`],
  ['tar', `${'users.csv'.padEnd(257, '\0')}ustar  \0`],
])('recognizes an archive (%s)', (kind, start) => {
  expect(() => decodeText(Buffer.from(start, 'latin1'))).toThrow(`it is an archive (${kind})`)
})

test.each(['PK-1:x\n', '7z:x\n', `${'m'.padStart(257)}ustard\n`])(
  'text that resembles an archive is read (%#)',
  (text) => {
    expect(decodeText(Buffer.from(text))).toBe(text)
  },
)

test('refuses text in an unknown encoding, except in comments', () => {
  const utf16WithoutMark = Buffer.from('anna:x\n', 'utf16le')
  expect(() => decodeText(utf16WithoutMark)).toThrow(
    'it contains NUL characters, like UTF-16 without a byte order mark',
  )
  expect(() => decodeText(utf16('anna').subarray(0, -1))).toThrow('it ends in the middle of a UTF-16 character')
  expect(() => decodeText(Buffer.of(0x30, 0x82, 3, 0))).toThrow('convert it to PEM')
  // "ü" in code page 850.
  expect(() => decodeText(Buffer.from('j\x81rgen:x\n', 'latin1'))).toThrow('it is neither UTF-8 nor Windows-1252')
  expect(decodeText(Buffer.from('# j\x81rgen\nanna:x\n', 'latin1'))).toContain('\nanna:x\n')
})

test('a file that is too large is rejected by its size, whatever it contains', () => {
  const file = join(temporaryFolder(), 'dump')
  writeFileSync(file, '\0\n')
  truncateSync(file, 256 * 2 ** 20)
  expect(() => readText(file)).toThrow('NUL characters')
  truncateSync(file, 256 * 2 ** 20 + 1)
  expect(() => readText(file)).toThrow('it is larger than 256 MiB')
})
