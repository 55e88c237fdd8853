import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { connectAsync, type IClientOptions } from 'mqtt'
import { expect, onTestFinished, test } from 'vitest'
import { OperatorGuide } from '../support/operator-guide.ts'

test('the guides to TLS and certificates work as printed, without an outage', { timeout: 180_000 }, async () => {
  const guide = new OperatorGuide()
  const read = (name: string): string => readFileSync(join(guide.folder, name), 'utf8')
  async function connect(options: IClientOptions) {
    const url = /tls:\/\/\S+/.exec(read('godwit.yaml'))![0].replace('tls:', 'mqtts:')
    const client = await connectAsync(url, { ca: read('broker.pem'), reconnectPeriod: 0, ...options }, false)
    onTestFinished(() => client.endAsync(true))
    return client
  }
  const withPassword = (username: string) => ({ username, password: read(`${username}.password`).trim() })

  await guide.follow('docs/guides/tls.md')
  await guide.type('godwit users add backend --generate > backend.password')
  const backend = await connect(withPassword('backend'))
  const seen: string[] = []
  await backend.on('message', (_, payload) => seen.push(String(payload))).subscribeAsync('demo', { qos: 1 })
  const sleeper = await connect({ ...withPassword('lamp'), clientId: 'sleeper', clean: false })
  await sleeper.subscribeAsync('demo', { qos: 1 })
  await sleeper.endAsync()

  await guide.follow('docs/guides/tls.md')
  // The guide ends by revoking the certificate of the lamp.
  await expect(connect({ cert: read('lamp.pem'), key: read('lamp.key') })).rejects.toMatchObject({ code: 5 })
  await guide.type('godwit bans rm --fingerprint "$(openssl x509 -noout -fingerprint -sha256 -in lamp.pem)"')
  await guide.type('godwit devices ls --csv > devices.csv')
  const rowOf = (user: string) => read('devices.csv').match(new RegExp(`^.*,${user},.*`, 'gm'))
  const nextYear = new Date(Date.now() + 365 * 86_400_000).toISOString().slice(0, 4)
  expect(rowOf('lamp')).toContainEqual(expect.stringMatching(`^lamp,.*,${nextYear}-[^,]*$`))
  expect(rowOf('backend')).toEqual([expect.stringMatching(/,$/)])

  writeFileSync(join(guide.folder, 'godwit.yaml'), read('godwit.yaml').replace('optional', 'true'))
  await guide.type('godwit config reload')
  await expect(connect(withPassword('backend'))).rejects.toThrow(/certificate required|Couldn't connect/)
  // The session has its messages, and the firmware still sends the password that was removed.
  const lamp = '-h localhost -p 8883 --cafile broker.pem --cert lamp.pem --key lamp.key -u lamp --pw-file lamp.password'
  await guide.type(`godwit sub ${lamp} -i sleeper -c -q 1 -t other -C 1 -W 30 # prints "old"`)
  await guide.type(`godwit pub ${lamp} -q 1 -t demo -m required`)
  // The reload has disconnected the backend, which has no certificate.
  await expect.poll(() => [seen, backend.connected]).toEqual([['old', 'new', 'new'], false])
})
