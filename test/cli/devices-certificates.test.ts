import { X509Certificate } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { connectAsync } from 'mqtt'
import { expect, test } from 'vitest'
import { adminNode } from '../admin/node.ts'
import { datedCertificate, listenerTls } from '../support/certificates.ts'
import { RawClient } from '../support/raw.ts'
import { godwit } from './godwit.ts'

test('the commands show, filter and export the end of certificates', async () => {
  const authority = await datedCertificate('authority', -400, 400)
  const { broker, data } = await adminNode({ tls: listenerTls(authority, true) })
  const visit = async (url: string, clientId: string, fromDay: number, toDay: number): Promise<string> => {
    const pair = await datedCertificate(clientId, fromDay, toDay, authority)
    await (await connectAsync(url, { clientId, ...pair, rejectUnauthorized: false })).endAsync()
    return new Date(new X509Certificate(pair.cert).validTo).toISOString()
  }
  const mqtts = broker.tls.replace('tls:', 'mqtts:')
  const old = await visit(mqtts, 'old', -355, 10)
  const short = await visit(broker.wss, 'short', -1, 6)
  await visit(mqtts, 'young', -1, 364)
  await RawClient.connect(broker, 5, { clientId: 'plain' })
  const devices = async (...args: string[]) => (await godwit(['devices', ...args, '--data', data])).out
  const ends = async (...flags: string[]) =>
    (await devices('ls', '--no-headers', ...flags))
      .replace(/\t.*\t/g, ' ')
      .trim()
      .split('\n')

  expect(await ends('--certificate-expiring')).toEqual([`old ${old}`])
  expect(await ends('--certificate-expires-within', '30d')).toEqual([`old ${old}`, `short ${short}`])
  expect(await devices('ls')).toMatch(/^DEVICE\t.*\tATTRIBUTES\n/)
  expect((await godwit(['devices', 'ls', '--data', data], { terminal: true })).out).toContain(old.slice(0, 10))
  expect(await devices('show', 'old')).toContain(`certificate expires\t${old} (renew it)\n`)
  expect(await devices('show', 'short')).toContain(`certificate expires\t${short}\n`)
  expect(await devices('show', 'plain')).not.toContain('certificate')

  const csv = await devices('ls', '--csv')
  expect(csv).toMatch(new RegExp(`,CERTIFICATE EXPIRES\\r?\\nold,.*,${old}\\r?\\nplain,.*,\\r?\\n`))
  writeFileSync(join(data, 'devices.csv'), csv)
  const file = join(data, 'users.yaml')
  expect(await godwit(['users', 'import', join(data, 'devices.csv'), '--file', file, '--data', data])).toMatchObject({
    code: 0,
  })
  expect(JSON.parse(await devices('show', 'old', '--json'))).toHaveProperty('attributes', {})
})
