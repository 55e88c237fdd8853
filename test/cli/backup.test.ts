import { appendFileSync, cpSync, mkdirSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import mqtt, { type MqttClient } from 'mqtt'
import { expect, onTestFinished, test } from 'vitest'
import { defaultStore } from '../../src/node/config/store.ts'
import { filesBelow } from '../../src/base/platform/files/data-snapshot.ts'
import { startBroker, temporaryFolder } from '../support/broker.ts'
import { godwit } from './godwit.ts'

function golden(format = 4): string {
  const data = temporaryFolder()
  cpSync(`test/store/golden/format-${format}`, data, { recursive: true })
  return data
}

async function backUp(data: string, directory = temporaryFolder()): Promise<string> {
  const { code, out, err } = await godwit(['backup', 'create', directory, '--data', data])
  expect(code, err).toBe(0)
  return out.trim()
}

function contentOf(folder: string): string[][] {
  return filesBelow(folder, '.').map((name) => [name, readFileSync(join(folder, name), 'base64')])
}

function firstSegment(data: string): string {
  return join(data, filesBelow(data, 'log')[0]!)
}

function flipByte(file: string): void {
  const bytes = readFileSync(file)
  bytes[100]! ^= 1
  writeFileSync(file, bytes)
}

function connect(port: number, clientId: string): MqttClient {
  const client = mqtt.connect({ host: '127.0.0.1', port, clientId, clean: false, reconnectPeriod: 0 })
  onTestFinished(() => void client.end(true))
  return client.on('error', () => {})
}

/** The payloads in the queue of `sleeper` after a restore. */
async function restoredQueue(backup: string): Promise<number[]> {
  const data = join(temporaryFolder(), 'new')
  expect((await godwit(['restore', backup, '--data', data])).code).toBe(0)
  const { port, log } = await startBroker({ data })
  expect(log.filter(({ level }) => level === 'error')).toEqual([])
  const sleeper = connect(port, 'sleeper').publish('kept', 'end', { qos: 1 })
  const numbers: number[] = []
  return new Promise((resolve) =>
    sleeper.on('message', (_, payload) => {
      if (String(payload) === 'end') resolve(numbers)
      else numbers.push(Number(payload))
    }),
  )
}

test('backups contain all acknowledged messages, while the broker writes checkpoints and deletes segments', async () => {
  const data = temporaryFolder()
  const config: object = { store: { ...defaultStore, segmentBytes: 65_536, checkpointBytes: 65_536 } }
  const { port } = await startBroker({ data, config })
  const sleeper = connect(port, 'sleeper')
  await sleeper.subscribeAsync('kept', { qos: 1 })
  await sleeper.endAsync()
  const publisher = connect(port, 'publisher')
  const backups = new Map<number, Promise<string>>()
  const segments = new Set<string>()
  for (let acknowledged = 0; acknowledged < 12; acknowledged++) {
    if (acknowledged % 4 === 1) backups.set(acknowledged, backUp(data))
    for (let count = 0; count < 3; count++)
      await publisher.publishAsync('replaced', Buffer.alloc(50_000), { qos: 1, retain: true })
    await publisher.publishAsync('kept', String(acknowledged), { qos: 1 })
    for (const name of readdirSync(join(data, 'log'))) if (name.endsWith('.seg')) segments.add(name)
  }
  await expect.poll(() => filesBelow(data, 'log').length).toBeLessThan(segments.size)
  for (const [before, backup] of backups) {
    const numbers = await restoredQueue(await backup)
    expect(numbers.length).toBeGreaterThanOrEqual(before)
    expect(numbers).toEqual([...numbers.keys()])
  }
}, 600_000)

test.each([1, 2, 3, 4, 5])('a stopped store of format %i is restored byte for byte', async (format) => {
  const [source, data] = [golden(format), temporaryFolder()]
  const backup = await backUp(source)
  expect(statSync(backup).mode & 0o077).toBe(0)
  expect(JSON.parse((await godwit(['backup', 'verify', backup, '--json'])).out)).toMatchObject({ sound: true })
  expect((await godwit(['restore', backup, '--data', data])).code).toBe(0)
  rmSync(join(data, 'restored'))
  expect(contentOf(data)).toEqual(contentOf(source))
})

test('--stream-gap is stored for the first start', async () => {
  const data = temporaryFolder()
  const args = ['restore', await backUp(golden()), '--data', data, '--stream-gap']
  expect((await godwit([...args, '0'])).code).toBe(2)
  expect((await godwit([...args, '5000'])).code).toBe(0)
  const { node } = await startBroker({ data })
  expect(node.broker.destinations.restored.marker?.streamGap).toBe(5000)
})

test('ls lists backups in order, and names incomplete ones', async () => {
  const directory = temporaryFolder()
  const backups = [await backUp(golden(), directory), await backUp(golden(), directory)]
  mkdirSync(join(directory, 'x.partial'))
  const { code, out, err } = await godwit(['backup', 'ls', directory])
  expect(out.split('\n').map((line) => line.split('\t')[0])).toEqual(['BACKUP', ...backups, ''])
  expect([code, err]).toEqual([0, `${directory}/x.partial is incomplete\n`])
})

const editManifest = (from: string, to: string) => (data: string) => {
  const file = join(dirname(data), 'backup.json')
  writeFileSync(file, readFileSync(file, 'utf8').replace(from, to))
}

test.each<[string, number, (data: string) => void]>([
  ['.seg: wrong checksum', 1, (data) => flipByte(firstSegment(data))],
  ['.seg: missing', 1, (data) => rmSync(firstSegment(data))],
  ['bytes instead of', 1, (data) => appendFileSync(firstSegment(data), 'x')],
  ['not part of this backup', 1, (data) => writeFileSync(join(data, 'index/000000ff.1'), '')],
  ['backup.json is damaged: wrong checksum', 1, editManifest('"queued": ', '"queued": 1')],
  ['it is not JSON', 1, editManifest('{', '')],
  ['is not a data directory file', 1, editManifest('"store.json"', '"log/../../x"')],
  ['newer version', 3, editManifest('"format": 1', '"format": 2')],
  ['is not a backup', 4, (data) => rmSync(join(dirname(data), 'backup.json'))],
])('verify and restore report "%s", and the store is unchanged', async (text, exit, damage) => {
  const data = golden()
  const backup = await backUp(data)
  damage(join(backup, 'data'))
  for (const args of [
    ['backup', 'verify', backup],
    ['restore', backup, '--data', data, '--replace', '--yes'],
  ]) {
    const { code, out, err } = await godwit(args)
    expect([code, out + err]).toEqual([exit, expect.stringContaining(text)])
  }
  expect(contentOf(data)).toEqual(contentOf(golden()))
})

test('a damaged store is backed up with exit code 1', async () => {
  const data = golden()
  flipByte(firstSegment(data))
  const { code, out, err } = await godwit(['backup', 'create', temporaryFolder(), '--data', data])
  expect([code, err]).toEqual([1, expect.stringContaining('the backup has the same damage')])
  expect((await godwit(['backup', 'verify', out.trim()])).code).toBe(1)
  const restored = await godwit(['restore', out.trim(), '--data', temporaryFolder()])
  expect([restored.code, restored.err]).toEqual([0, expect.stringContaining('warning')])
})

test('restore replaces a store only after confirmation, and keeps it', async () => {
  const data = golden(3)
  const before = contentOf(data)
  const args = ['restore', await backUp(golden()), '--data', data]
  for (const [flags, code] of [
    [[], 5],
    [['--replace'], 2],
    [['--replace', '--dry-run'], 0],
  ] as const)
    expect([(await godwit([...args, ...flags])).code, contentOf(data)]).toEqual([code, before])
  expect((await godwit([...args, '--replace'], { terminal: true, input: 'y\n' })).code).toBe(0)
  const replaced = join(
    data,
    readdirSync(data).find((name) => name.startsWith('replaced-'))!,
  )
  expect(contentOf(replaced)).toEqual(before)
  rmSync(replaced, { recursive: true })
  rmSync(join(data, 'restored'))
  expect(contentOf(data)).toEqual(contentOf(golden()))
})

test('unusable directories are refused', async () => {
  const [running, foreign, backup] = [temporaryFolder(), temporaryFolder(), await backUp(golden())]
  await startBroker({ data: running })
  writeFileSync(join(foreign, 'log'), '')
  for (const [args, data, exit, text] of [
    [['restore', backup, '--replace', '--yes'], running, 3, 'stop the broker first'],
    [['restore', backup, '--replace', '--yes'], foreign, 3, 'contains "log" but no godwit data'],
    [['restore', backup, '--replace', '--yes'], join(backup, 'data'), 2, 'inside the backup'],
    [['backup', 'create', join(running, 'x')], running, 2, 'inside the data directory'],
    [['backup', 'create', join(foreign, 'log')], running, 1, 'cannot create a backup in'],
    [['backup', 'create', foreign], temporaryFolder(), 3, 'contains no godwit data'],
  ] as const) {
    const { code, err } = await godwit([...args, '--data', data])
    expect([code, err]).toEqual([exit, expect.stringContaining(text)])
  }
})
