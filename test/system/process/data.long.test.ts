import { cpSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { describe, expect, test } from 'vitest'
import { godwit as inThisProcess } from '../../cli/godwit.ts'
import { godwit, startGodwit, temporary } from '../../support/program.ts'
import { format } from '../../../src/base/platform/files/store-format.ts'

// A broker refuses data directories that it must not use: it exits with 3, prints one line, and changes no file.

const golden = fileURLToPath(new URL('../../store/golden/format-1', import.meta.url))
const listen = ['--listen', 'tcp://127.0.0.1:0']
const identity = { store: 'godwit', format: 1, id: 7 }

function json(value: unknown): string {
  return `${JSON.stringify(value)}\n`
}

/** A copy of the data directory in test/store/golden. */
function copied(): string {
  const data = join(temporary(), 'data')
  cpSync(golden, data, { recursive: true })
  return data
}

/** name → content of all files. Ignores folders, because a failed start may leave the empty folder of its lock. */
function contents(data: string): Map<string, string> {
  const files = readdirSync(data, { recursive: true, withFileTypes: true }).filter((entry) => entry.isFile())
  return new Map(files.map(({ parentPath, name }) => [name, readFileSync(join(parentPath, name)).toString('base64')]))
}

async function refused(args: readonly string[], env: Record<string, string> = {}): Promise<string> {
  const { code, out, err } = await godwit(args, { env }).ended()
  expect([code, out]).toEqual([3, ''])
  return err
}

describe('start refuses a data directory', () => {
  const cases: readonly (readonly [what: string, change: (data: string) => void, message: (data: string) => string])[] =
    [
      [
        'with files of another program',
        (data) => {
          rmSync(data, { recursive: true })
          mkdirSync(data)
          writeFileSync(join(data, 'diary.txt'), 'dear diary')
        },
        (data) =>
          `${data} is not a godwit data directory: it contains "diary.txt" and no store.json; specify an empty or new directory`,
      ],
      [
        'with the store.json of another program',
        (data) => writeFileSync(join(data, 'store.json'), json({ ...identity, store: 'grocer' })),
        (data) => `${data}/store.json is corrupt or was not written by godwit; restore it from a backup`,
      ],
      [
        'of a newer version',
        (data) => writeFileSync(join(data, 'store.json'), json({ ...identity, format: format + 1, more: 1 })),
        (data) =>
          `${data} was written by a newer version (format ${format + 1}; this version reads up to ${format}); use that version`,
      ],
      [
        'without its index',
        (data) => rmSync(join(data, 'index'), { recursive: true }),
        (data) => `${data} is corrupt: the index has no data.mdb; restore the whole directory from a backup`,
      ],
    ]
  for (const [what, change, message] of cases)
    test(what, async () => {
      const data = copied()
      change(data)
      const before = contents(data)
      expect(await refused(['start', ...listen, '--data', data])).toBe(`error: ${message(data)}\n`)
      expect(contents(data)).toEqual(before)
    })

  test('that is a file', async () => {
    const data = join(temporary(), 'data')
    writeFileSync(data, '')
    expect(await refused(['start', ...listen, '--data', data])).toBe(
      `error: ${data} cannot be used: ENOTDIR: not a directory, scandir '${data}'\n`,
    )
  })

  /** A data directory that a broker has created. */
  async function used(): Promise<string> {
    const data = join(temporary(), 'data')
    const { program } = await startGodwit([...listen, '--data', data])
    program.signal('SIGTERM')
    expect(await program.code).toBe(0)
    return data
  }

  test('whose log belongs to another data directory', async () => {
    const data = await used()
    writeFileSync(join(data, 'store.json'), json({ ...identity, format }))
    const message = `error: ${data}: a segment belongs to another data directory\n`
    expect(await refused(['start', ...listen, '--data', data])).toBe(message)
    expect(await refused(['store', 'verify', data])).toBe(message)
  })
})

test(
  'store.segmentBytes can be increased and decreased without loss of messages',
  { tags: ['slow'], timeout: 600_000 },
  async () => {
    const data = join(temporary(), 'data')
    const file = join(temporary(), 'payload')
    writeFileSync(file, Buffer.alloc(700_000, 'x'))
    const topics: string[] = []
    const files: number[] = []
    for (const segmentBytes of ['1048576', '67108864', '2097152']) {
      const env = { GODWIT_LIMITS_SYS_SECONDS: '0', GODWIT_STORE_SEGMENT_BYTES: segmentBytes }
      const { program, port } = await startGodwit([...listen, '--data', data], { env })
      // A tool is no device. The row of a device, written at any moment, would change what a start copies to a new file.
      const client = ['-p', String(port)]
      for (let count = 0; count < 3; count++) {
        const topic = `a/${segmentBytes}/${count}`
        const published = await inThisProcess(['pub', ...client, '-t', topic, '-f', file, '-q', '1', '-r'])
        expect(published.code).toBe(0)
        topics.push(topic)
      }
      const seen = ['sub', ...client, '-t', 'a/#', '-F', '%t %l', '-C', String(topics.length)]
      const { out } = await inThisProcess(seen)
      expect(out.trim().split('\n').sort()).toEqual(topics.map((topic) => `${topic} 700000`).sort())
      files.push(readdirSync(join(data, 'log')).length)
      program.signal('SIGKILL')
      await program.code
    }
    expect(files).toEqual([2, 2, 4])
  },
)

test('a second broker and `godwit store` refuse a data directory in use, and name the process', async () => {
  const data = join(temporary(), 'data')
  const env = { GODWIT_LIMITS_SYS_SECONDS: '0' }
  const { program, port } = await startGodwit([...listen, '--data', data], { env })
  const inUse = new RegExp(
    `^error: ${data.replaceAll('.', '\\.')} is in use by (another|a) broker \\(process \\d+\\); (.*)\n$`,
  )
  const started = inUse.exec(await refused(['start', ...listen, '--data', data]))
  expect(started?.slice(1)).toEqual(['another', 'stop it, or use another data directory'])
  for (const verb of ['verify', 'ls']) {
    const read = inUse.exec(await refused(['store', verb, data]))
    expect(read?.slice(1)).toEqual(['a', 'stop it first, or read a copy'])
  }
  const published = ['pub', '-p', String(port), '-t', 'a', '-m', 'still here', '-q', '1', '-r']
  expect((await godwit(published).ended()).code).toBe(0)
  program.signal('SIGKILL')
  await program.code
  const { code, out } = await godwit(['store', 'ls', '--retained', '--json', data]).ended()
  expect(code).toBe(0)
  expect(JSON.parse(out)).toMatchObject({ retainedMessages: [{ topic: 'a', qos: 1, bytes: 10 }] })
})

test('godwit store verify does not create a missing folder', async () => {
  const folder = temporary()
  const err = await refused(['store', 'verify', join(folder, 'nowhere')])
  expect(err).toBe(`error: ${join(folder, 'nowhere')} contains no godwit data; check the path\n`)
  expect(readdirSync(folder)).toEqual([])
})
