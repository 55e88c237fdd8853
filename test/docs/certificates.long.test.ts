import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { connectAsync, type IClientOptions } from 'mqtt'
import { expect, onTestFinished, test } from 'vitest'
import { OperatorGuide } from '../support/operator-guide.ts'

const page = 'docs/guides/tls.md'
const mutualTls = '## Set up mutual TLS'
const topic = 'devices/meter-1/telemetry'

test('the guide to TLS and mTLS works as printed, without an outage', { timeout: 180_000 }, async () => {
  const guide = new OperatorGuide()
  const read = (name: string): string => readFileSync(join(guide.folder, name), 'utf8')
  async function connect(options: IClientOptions) {
    const url = /tls:\/\/\S+/.exec(read('godwit.yaml'))![0].replace('tls:', 'mqtts:')
    const client = await connectAsync(url, { ca: read('broker.pem'), reconnectPeriod: 0, ...options }, false)
    onTestFinished(() => client.endAsync(true))
    return client
  }
  const withPassword = (username: string) => ({ username, password: read(`${username}.password`).trim() })

  await guide.follow(page, (text) => text.slice(0, text.indexOf(mutualTls)))
  await guide.type('godwit users add backend --generate > backend.password')
  const backend = await connect(withPassword('backend'))
  const seen: string[] = []
  await backend.on('message', (_, payload) => seen.push(String(payload))).subscribeAsync(topic, { qos: 1 })
  const sleeper = await connect({ ...withPassword('meter-1'), clientId: 'sleeper', clean: false })
  await sleeper.subscribeAsync(topic, { qos: 1 })
  await sleeper.endAsync()

  await guide.follow(page, (text) => text.slice(text.indexOf(mutualTls)))
  // The guide ends by revoking the certificate of the meter.
  await expect(connect({ cert: read('meter-1.pem'), key: read('meter-1.key') })).rejects.toMatchObject({ code: 5 })
  await guide.type('godwit bans rm --fingerprint "$(openssl x509 -noout -fingerprint -sha256 -in meter-1.pem)"')
  await guide.type('godwit devices ls --csv > devices.csv')
  const rowOf = (user: string) => read('devices.csv').match(new RegExp(`^.*,${user},.*`, 'gm'))
  const nextYear = new Date(Date.now() + 365 * 86_400_000).toISOString().slice(0, 4)
  expect(rowOf('meter-1')).toContainEqual(expect.stringMatching(`^meter-1,.*,${nextYear}-[^,]*$`))
  expect(rowOf('backend')).toEqual([expect.stringMatching(/,$/)])

  writeFileSync(join(guide.folder, 'godwit.yaml'), read('godwit.yaml').replace('optional', 'true'))
  await guide.type('godwit config reload')
  await expect(connect(withPassword('backend'))).rejects.toThrow(/certificate required|Couldn't connect/)
  // The session has its messages, and the firmware still sends the password that was removed.
  const meter =
    '-h localhost -p 8883 --cafile broker.pem --cert meter-1.pem --key meter-1.key -u meter-1 --pw-file meter-1.password'
  await guide.type(`godwit sub ${meter} -i sleeper -c -q 1 -t other -C 1 -W 30 # prints "old"`)
  await guide.type(`godwit pub ${meter} -q 1 -t ${topic} -m required`)
  // The reload has disconnected the backend, which has no certificate.
  await expect.poll(() => [seen, backend.connected]).toEqual([['old', 'new', 'new'], false])
})
