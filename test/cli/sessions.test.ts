import { describe, expect, test } from 'vitest'
import { adminNode } from '../admin/node.ts'
import { RawClient } from '../support/raw.ts'
import { Godwit, type Given, godwit } from './godwit.ts'

/** Two clients, of which `keeper` is offline. */
async function node() {
  const { broker, data } = await adminNode()
  const online = await RawClient.connect(broker, 5, { clientId: 'dev/\u202e1', username: 'ann' })
  await online.subscribe('a/#', 1)
  const subscriber = await RawClient.connect(broker, 5, {
    clientId: 'keeper',
    clean: false,
    properties: { sessionExpiryInterval: 100 },
  })
  await subscriber.disconnect()
  const run = (args: readonly string[], given?: Given) => godwit(['sessions', ...args, '--data', data], given)
  return { broker, data, online, run }
}

describe('godwit sessions ls', () => {
  test('prints a table on a terminal, TSV in a pipe, and JSON', async () => {
    const { run } = await node()
    const { code, out, err } = await run(['ls'])
    expect([code, err]).toEqual([0, ''])
    const [heads, first, second] = out.split('\n').map((line) => line.split('\t'))
    expect(heads!.slice(0, 5)).toEqual(['CLIENT', 'STATE', 'SINCE', 'USER', 'TENANT'])
    expect([first![0], first![1], first![3]]).toEqual(['dev/\\u202e1', 'online', 'ann'])
    expect([second![0], second![1], second![3]]).toEqual(['keeper', 'offline', '-'])
    const table = await run(['ls', '--state', 'offline', '--no-headers'], { terminal: true })
    expect(table.out).toMatch(/^keeper {2}offline {2}\d+ s .* 0 B +[1-9][\d.,]* \w*B\n$/)
    const json = await run(['ls', '--user', 'a*', '--json'])
    expect(JSON.parse(json.out)).toMatchObject({ schemaVersion: 1, client: 'dev/\u202e1', subscriptions: 1 })
  })

  test('ends when the reader of its pipe has gone', async () => {
    const { data } = await node()
    const command = new Godwit(['sessions', 'ls', '--data', data])
    command.out.screen.destroy()
    expect(await command.code).toBe(0)
  })

  test('names what is wrong with a flag', async () => {
    const { run } = await node()
    for (const [args, code, text] of [
      [['--offline-for', '30'], 2, '--offline-for'],
      [['--sort', 'colour'], 2, '--sort'],
      [['--address', 'north'], 5, 'address: '],
    ] as const) {
      const answer = await run(['ls', ...args])
      expect([answer.code, answer.out]).toEqual([code, ''])
      expect(answer.err).toContain(text)
    }
  })
})

test('godwit sessions show', async () => {
  const { run } = await node()
  const { out } = await run(['show', 'dev/\u202e1'])
  expect(out).toContain('subscription\ta/# (QoS 1)\n')
  expect(out).toContain('protocol\tMQTT 5.0 over tcp\n')
  expect(JSON.parse((await run(['show', 'keeper', '--json'])).out)).toMatchObject({ state: 'offline' })
  expect(await run(['show', 'nobody'])).toEqual({ code: 4, out: '', err: 'error: there is no session "nobody"\n' })
})

describe('godwit sessions kick', () => {
  test('disconnects one client', async () => {
    const { run, online } = await node()
    const args = ['kick', 'dev/\u202e1', '--reason-code', 'serverBusy', '--reason', 'later']
    expect(await run(args)).toEqual({ code: 0, out: '', err: 'dev/\\u202e1 was disconnected\n' })
    expect(await online.expect('disconnect')).toMatchObject({ reasonCode: 0x89, properties: { reasonString: 'later' } })
    expect(await run(args)).toMatchObject({ code: 4 })
    expect(await run(['kick', 'keeper'])).toMatchObject({ code: 5, err: 'error: the client is not connected\n' })
    expect(await run(['kick', 'keeper', '--reason-code', '7'])).toMatchObject({ code: 2 })
  })

  test('with --state offline disconnects nobody', async () => {
    const { run, online } = await node()
    expect(await run(['kick', '--state', 'offline', '--yes'])).toEqual({
      code: 0,
      out: '',
      err: 'no matching sessions\n',
    })
    await online.expectQuiet()
  })

  test('disconnects those that match, after a question', async () => {
    const { run, online } = await node()
    expect(await run(['kick'])).toMatchObject({ code: 2 })
    expect(await run(['kick', 'keeper', '--state', 'online'])).toMatchObject({ code: 2 })
    const question = 'Disconnect 1 session (1 connected, 0 messages)?'
    const refused = await run(['kick', '--client', '*'])
    expect([refused.code, refused.err]).toEqual([2, expect.stringContaining(question)])
    expect(await run(['kick', '--client', '*'], { terminal: true, input: 'n\n' })).toMatchObject({ code: 5 })
    await online.expectQuiet()
    expect(await run(['kick', '--client', '*'], { terminal: true, input: 'y\n' })).toMatchObject({ code: 0 })
    await online.expectDisconnect(0x98)
    expect(await run(['kick', '--client', '*'])).toEqual({ code: 0, out: '', err: 'no matching sessions\n' })
  })
})

describe('godwit sessions rm', () => {
  test('deletes one session after a question', async () => {
    const { run, data, broker } = await node()
    const asked = new Godwit(['sessions', 'rm', 'keeper', '--data', data], { terminal: true })
    await asked.err.until('Delete the session of keeper (offline, 0 messages)? [y/N] ')
    asked.stdin.write('yes\n')
    expect(await asked.code).toBe(0)
    expect(asked.err.text).toContain('keeper was deleted\n')
    expect(broker.node.broker.sessions.size).toBe(1)
    expect(await run(['rm', 'keeper', '--yes'])).toMatchObject({ code: 4 })
  })

  test('deletes those that match', async () => {
    const { run, broker } = await node()
    const dry = await run(['rm', '--state', 'offline', '--dry-run'])
    expect(dry).toEqual({ code: 0, out: '', err: '1 session (0 connected, 0 messages) would be deleted\n' })
    expect(await run(['rm', '--offline-for', '30d', '--yes'])).toMatchObject({ err: 'no matching sessions\n' })
    const { out } = await run(['rm', '--state', 'offline', '--yes', '--json'])
    expect(JSON.parse(out)).toMatchObject({ nodes: [{ node: 'alone', sessions: 1, online: 0, messages: 0 }] })
    expect([...broker.node.broker.sessions.values()].map(({ username }) => username)).toEqual(['ann'])
  })
})
