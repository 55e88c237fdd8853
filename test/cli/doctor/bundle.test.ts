import { createHmac } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { expect, test } from 'vitest'
import { bundledFinding, bundledSample, bundledSetting } from '../../../src/cli/commands/doctor/bundle-fields.ts'
import { started } from '../started.ts'

test('a bundle has names only as hashes', async () => {
  const { run, subscriber, file } = await started(`
queues: { sesame.queue: { filter: sesame/#, maxMessages: 7 } }
streams: { sesame-stream: { filter: sesame/#, key: topic } }
tenants: { sesame-tenant: {} }
durabilityByTopic: [{ filter: sesame/#, durability: os }]`)
  await subscriber('sesame-client', '$queue/sesame-own/a/#')
  await subscriber('sesame-reader', '$share/sesame"group\\/$stream/sesame-stream')
  const bundle = join(dirname(file), 'bundle.json')
  const { err } = await run('doctor', '-c', file, '--bundle', bundle, '--listen', 'ws://127.0.0.1:0/sesame')
  const hash = (name: string): string =>
    createHmac('sha256', /hash key is (\w+)/.exec(err)![1]!)
      .update(name)
      .digest('hex')
      .slice(0, 16)
  const text = readFileSync(bundle, 'utf8')
  expect(text).not.toMatch(new RegExp(`sesame|${dirname(file)}`))
  expect(JSON.parse(text)).toMatchObject({
    findings: expect.arrayContaining([
      { level: 'ok', subject: 'node', message: 'it runs and accepts clients' },
      expect.objectContaining({ subject: 'disk', message: expect.stringContaining('are free') as string }),
    ]) as unknown,
    settings: expect.arrayContaining([
      { key: `queues.${hash('sesame.queue')}.maxMessages`, value: 7, isDefault: false },
      { key: 'durabilityByTopic.0.durability', value: 'os', isDefault: false },
    ]) as unknown,
    metrics: expect.arrayContaining([
      `godwit_source_consumers{source="${hash('$queue/sesame-own')}"} 1`,
      `godwit_group_lag_messages{group="${hash('$share/sesame"group\\/$stream/sesame-stream')}"} 0`,
      'godwit_held_bytes{purpose="unread"} 0',
    ]) as unknown,
  })
})

test('unknown findings, metrics and settings reveal no text', () => {
  const hash = (): string => 'hash'
  expect([
    bundledFinding({ level: 'error', subject: 'anna', message: 'anna is slow', advice: 'tell anna' }, hash),
    ...bundledSample('godwit_new{reason="anna",user="a\\",le=\\"anna"} 1', hash),
    ...bundledSetting({ key: 'bridges.anna.port', value: 1, source: 'anna.yaml:1' }, hash),
  ]).toEqual([{ level: 'error', subject: 'hash', message: '(omitted)' }, 'godwit_new{reason="hash",user="hash"} 1'])
})
