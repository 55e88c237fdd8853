import { expect, test } from 'vitest'
import { RawClient } from '../support/raw.ts'
import { startAdministered } from './administered.ts'

test('events: in a pipe, on a terminal and as JSON, with filters', async () => {
  const { run, ...broker } = await startAdministered()
  await (await RawClient.connect(broker, 5, { clientId: 'lamp\u202e' })).disconnect()
  const pipe = await run(['events', '--no-follow'])
  expect([pipe.code, pipe.err]).toEqual([0, ''])
  const lines = pipe.out
    .trimEnd()
    .split('\n')
    .map((line) => line.split('\t'))
  expect(lines.map(([, node, type, client, , , , , , reason, count]) => [node, type, client, reason, count])).toEqual([
    ['NODE', 'TYPE', 'CLIENT', 'REASON', 'COUNT'],
    ['alone', 'connected', 'lamp\\u202e', '', '1'],
    ['alone', 'disconnected', 'lamp\\u202e', 'disconnected', '1'],
  ])
  const screen = await run(['events', '--no-follow', '--type', 'disconnected'], { terminal: true })
  expect(screen.out).toMatch(/^\d\d:\d\d:\d\d disconnected lamp\\u202e from 127.0.0.1:\d+: disconnected\n$/)
  const json = await run(['events', '--no-follow', '--json', '--client', 'lamp\u202e', '--last', '1'])
  expect(JSON.parse(json.out)).toMatchObject({ schemaVersion: 1, node: 'alone', type: 'disconnected', count: 1 })
  expect((await run(['events', '--no-follow', '--client', 'lamp'])).out.split('\n')).toHaveLength(2)
})

test('events follows until a signal, and shows each event once', async () => {
  const { start, ...broker } = await startAdministered()
  await RawClient.connect(broker, 5, { clientId: 'before' })
  const command = start(['events', '--interval', '0.1', '--json'])
  await command.out.until('before')
  await RawClient.connect(broker, 5, { clientId: 'later' })
  await command.out.until('later')
  command.signal('SIGINT')
  expect([await command.code, command.listening]).toEqual([130, 0])
  expect(command.out.text.match(/before|later/g)).toEqual(['before', 'later'])
})

test('an unknown type, and a position that is none', async () => {
  const { run, node } = await startAdministered()
  expect(await run(['events', '--type', 'lost'])).toMatchObject({ code: 2 })
  const answer = await fetch(`${node.admin}/v1/events?after=a:b`, { headers: { authorization: 'Bearer none' } })
  expect(answer.status).toBe(401)
})
