import { homedir } from 'node:os'
import { expect, test } from 'vitest'
import { arrayItems } from '../../src/cli/support/messages/json-array.ts'
import { withHomePaths } from '../../src/cli/process.ts'
import { RawClient } from '../support/raw.ts'
import { brokerWithQueue } from './administered.ts'
import { godwit } from './godwit.ts'

test('~ in flags, arguments and variables', async () => {
  const path = `${homedir()}/missing/a.yaml`
  expect((await godwit(['start', '--config=~/missing/a.yaml'])).err).toContain(path)
  expect((await godwit(['config', 'check', '~/missing/a.yaml'])).err).toContain(path)
  expect(withHomePaths({ GODWIT_CONFIG: '~/missing/a.yaml', A: '~' })).toEqual({ GODWIT_CONFIG: path, A: '~' })
})

test('aliases, addresses and the formats of lists', async () => {
  const broker = await brokerWithQueue()
  const { run, start } = broker
  const clientId = `=2+5${'x'.repeat(90)}`
  await RawClient.connect(broker, 5, { clientId })
  expect((await run(['clients', 'list'])).out).toContain(`\n${clientId}\tonline\t`)
  expect((await run(['sessions', 'ls', '--csv'])).out).toContain(`\r\n"'${clientId}",online,`)
  for (const args of ['sessions ls', 'subs ls', 'status', 'cluster status', 'metrics', 'tenants']) {
    const command = start(args.split(' '), { terminal: true, columns: 80 })
    expect(await command.code, args).toBe(0)
    expect(command.out.text.split('\n').filter((line) => line.length > 80)).toEqual([])
    if (args === 'sessions ls') expect(command.out.text).toMatch(/^=2\+5x+…x+ /m)
  }
  for (const args of [['sessions', 'queue'], ['queue']]) expect((await run([...args, 'peek', clientId])).code).toBe(0)
  for (const host of [`tcp://127.0.0.1:${broker.port}`, `127.0.0.1:${broker.port}`])
    expect((await godwit(['pub', '-h', host, '-t', 'a', '-m', 'b'])).code).toBe(0)
})

test('an import takes a JSON array', async () => {
  const { run, start } = await brokerWithQueue()
  const messages = ['a', 'b'].map((topic) => ({ topic, payload: '],"', expiresAt: '2999-01-31 14:00 UTC' }))
  expect(await start(['retained', 'import', '-'], { input: JSON.stringify(messages, undefined, 2) }).code).toBe(0)
  expect((await run(['retained', 'get', 'b'])).out).toBe('],"')
  const cut = start(['retained', 'import', '-'], { input: JSON.stringify(messages).slice(0, -1) })
  expect([await cut.code, cut.err.text]).toEqual([1, expect.stringContaining('stdin, item 2: it is not valid JSON')])
  const text = JSON.stringify(messages)
  expect([...arrayItems(text.split(''))]).toEqual(messages.map((message) => JSON.stringify(message)))
})

test('q and Ctrl-C end top', async () => {
  const { start } = await brokerWithQueue()
  for (const [key, code] of Object.entries({ q: 0, '\x03': 130 })) {
    const command = start(['top'], { terminal: true })
    await command.out.until('BUSIEST')
    command.stdin.write(key)
    expect([await command.code, command.raw, command.listening]).toEqual([code, false, 0])
  }
})
