import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { connectAsync } from 'mqtt'
import { expect, test } from 'vitest'
import { nodeOf, passwordLine } from '../../node/kit.ts'
import { AuthFiles } from '../../support/auth.ts'
import { freePort, Program, root } from '../../support/program.ts'

test('the migration page copies retained messages back to Mosquitto', async () => {
  const files = new AuthFiles()
  const passwords = files.write('passwd', passwordLine('admin', 'PASSWORD'))
  const acl = files.write('acl', 'user admin\ntopic #\n')
  const auth = `auth: { mosquitto: { password_file: ${JSON.stringify(passwords)}, acl_file: ${JSON.stringify(acl)} } }`
  const [port] = (await nodeOf(files, `listeners: [{ url: 'tcp://127.0.0.1:0' }]\n${auth}`)).ports
  const admin = (at: number) => connectAsync(`mqtt://127.0.0.1:${at}`, { username: 'admin', password: 'PASSWORD' })
  const topics = Array.from({ length: 50 }, (_, at) => `state/${at}`).sort()
  const writer = await admin(port!)
  await Promise.all(topics.map((topic) => writer.publishAsync(topic, 'on', { qos: 1, retain: true })))
  await writer.endAsync()

  const [copyPort, oldPort] = [await freePort(), await freePort()]
  const block = /## Roll back[^]*?```text\n([^`]*)```/.exec(
    readFileSync(join(root, 'docs/guides/mosquitto.md'), 'utf8'),
  )![1]!
  const copy = block.replace(/^ +/gm, '').replace('/var/lib/mosquitto', files.folder)
  const moved = copy.replace('18830', String(copyPort)).replace(':1883', `:${port}`)
  const copying = new Program('mosquitto', ['-v', '-c', files.write('copy.conf', `user root\n${moved}`)])
  for (const topic of topics) await copying.err.until(`'${topic}'`)
  copying.signal('SIGTERM')
  await copying.ended()

  const old = `user root\npersistence true\npersistence_location ${files.folder}/\nlistener ${oldPort} 127.0.0.1`
  const conf = files.write('mosquitto.conf', `${old}\npassword_file ${passwords}\nacl_file ${acl}\n`)
  await new Program('mosquitto', ['-c', conf]).err.until(' running')
  const reader = await admin(oldPort)
  const got: string[] = []
  reader.on('message', (topic) => got.push(topic))
  await reader.subscribeAsync('#')
  // Mosquitto sends the retained messages before it answers the next packet.
  await reader.unsubscribeAsync('#')
  await reader.endAsync()
  expect(got.sort()).toEqual(topics)
})
