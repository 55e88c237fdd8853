import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { performanceData, stateOf } from '../../src/cli/commands/check/result.ts'
import { temporaryFolder } from '../support/broker.ts'
import { listenerTls, makeCertificates } from '../support/certificates.ts'
import { freePort } from '../support/program.ts'
import { RawClient } from '../support/raw.ts'
import { startAdministered } from './administered.ts'
import { godwit } from './godwit.ts'

test.each([
  [10, { warning: 5, critical: 20, low: false }, 'warning', 'x=10;5;20'],
  [20, { warning: 5, critical: 20, low: false }, 'critical', 'x=20;5;20'],
  [4, { warning: 5, critical: 20, low: false }, 'ok', 'x=4;5;20'],
  [4, { warning: 5, critical: 2, low: true }, 'warning', 'x=4;5:;2:'],
  [5, { warning: 5, critical: 2, low: true }, 'ok', 'x=5;5:;2:'],
  [1, { warning: 5, critical: 2, low: true }, 'critical', 'x=1;5:;2:'],
] as const)('a value of %d with %o is %s', (value, thresholds, state, data) => {
  const measured = { text: '', name: 'x', value, unit: '' } as const
  expect([stateOf(measured, thresholds), performanceData(measured, thresholds)]).toEqual([state, data])
})

describe('against a node', () => {
  test('disk, queue, lag, cluster and cert', async () => {
    const { run, ...broker } = await startAdministered({ tls: listenerTls(await makeCertificates()) })
    const away = await RawClient.connect(broker, 5, { clientId: 'away', properties: { sessionExpiryInterval: 99 } })
    await away.subscribe('a', 1)
    await away.disconnect()
    broker.node.broker.inject({ topic: 'a', payload: Buffer.from('x'), qos: 1, retain: false })
    for (const [args, code, wanted] of [
      [['disk', '-w', '2K', '-c', '1K'], 0, /^GODWIT DISK OK - .* free \| free=\d+B;2048:;1024:\n$/],
      [['disk', '-w', '900000G', '-c', '1K'], 1, /^GODWIT DISK WARNING - /],
      [['queue'], 0, /^GODWIT QUEUE OK - 1 message queued \| queued=1;100000;1000000\n$/],
      [['queue', '--client', 'away', '-w', '0', '-c', '1'], 2, /^GODWIT QUEUE CRITICAL - 1 message queued for away \|/],
      [['queue', '--client', 'none'], 3, /^GODWIT QUEUE UNKNOWN - there is no session "none"\n$/],
      [['lag', '-w', '100', '-c', '200'], 0, /^GODWIT LAG OK - .* \| delay=[\d.]+s;100;200\n$/],
      [['cluster'], 0, /^GODWIT CLUSTER OK - 0 of 1 node unreachable \| unreachable=0;1;2\n$/],
      [['cert', '-w', '9999', '-c', '1'], 1, /^GODWIT CERT WARNING - the certificate of tls:.* expires on 2/],
      [['cert', '-w', '1', '-c', '9'], 3, /^GODWIT CERT UNKNOWN - the critical threshold must be below/],
    ] as const) {
      const { out, ...end } = await run(['check', ...args])
      expect(end).toEqual({ code, err: '' })
      expect(out).toMatch(wanted)
    }
  })

  test('conn', async () => {
    const { port } = await startAdministered()
    const at = (number: number) => ['check', 'conn', `mqtt://127.0.0.1:${number}`, '-w', '50', '-c', '60']
    const open = await godwit(at(port))
    expect([open.code, open.err]).toEqual([0, ''])
    expect(open.out).toMatch(/^GODWIT CONN OK - connected in \d+ ms \| time=[\d.]+s;50;60\n$/)
    const closed = await godwit(at(await freePort()))
    expect(closed.code).toBe(2)
    expect(closed.out).toMatch(/^GODWIT CONN CRITICAL - .*refused/)
  })

  test('a wrong password file, a missing node and wrong options are unknown, not critical', async () => {
    const folder = temporaryFolder()
    writeFileSync(join(folder, 'empty'), '')
    for (const args of [['lag', '--data', folder], ['lag', '-w', 'x'], ['load'], [], ['conn', 'http://x']])
      expect((await godwit(['check', ...args])).code, args.join(' ')).toBe(3)
    expect((await godwit(['check', '--help'])).code).toBe(0)
  })
})
