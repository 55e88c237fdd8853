// @run first
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { beforeEach, describe, expect, test } from 'vitest'
import { freePort, Program, startGodwit, temporary } from '../../support/program.ts'
import { succeeds } from './kit.ts'

// A bridge from Debian's mosquitto to godwit. Both keep their ports and data directories when they restart.

interface End {
  readonly port: string
  program: Program
  start(): Promise<Program>
}

let godwit: End
let mosquitto: End

async function configure(...more: string[]): Promise<void> {
  const [port, own] = await Promise.all([freePort(), freePort()])
  const data = join(temporary(), 'data')
  const folder = temporary()
  const file = join(folder, 'mosquitto.conf')
  const lines = [
    `listener ${own} 127.0.0.1`,
    'allow_anonymous true',
    'persistence true',
    `persistence_location ${folder}/`,
    'log_dest stderr',
    'log_type all',
    // Run as root, because otherwise it cannot read the folder of this test.
    'user root',
    'connection edge',
    'clientid edge',
    `address 127.0.0.1:${port}`,
    'topic # both 2',
    // By default, it waits up to 30 s before it reconnects.
    'restart_timeout 1',
    ...more,
  ]
  writeFileSync(file, `${lines.join('\n')}\n`)
  const startOurs = async (): Promise<Program> =>
    (await startGodwit(['--listen', `tcp://127.0.0.1:${port}`, '--data', data, '--admin', 'off'])).program
  const startTheirs = async (): Promise<Program> => {
    const program = new Program('mosquitto', ['-c', file])
    await program.err.until('running')
    return program
  }
  godwit = { port: String(port), program: await startOurs(), start: startOurs }
  mosquitto = { port: String(own), program: await startTheirs(), start: startTheirs }
}

/** Waits until the bridge is connected and has subscribed. */
const linked = (): Promise<string> => mosquitto.program.err.until('Received SUBACK from local.')

async function publish({ port }: End, topic: string, lines: readonly string[], ...flags: string[]): Promise<void> {
  await succeeds('mosquitto_pub', ['-p', port, '-t', topic, '-l', ...flags], `${lines.join('\n')}\n`)
}

/** Creates a persistent session. `kept` returns its messages up to `end`. */
async function keep({ port }: End): Promise<void> {
  await succeeds('mosquitto_sub', ['-p', port, '-c', '-i', 'kept', '-q', '2', '-t', 'a/#', '-E'])
}

async function kept({ port }: End, count: number): Promise<string[]> {
  const args = ['-p', port, '-c', '-i', 'kept', '-q', '2', '-t', 'a/#', '-C', String(count), '-W', '25']
  return (await succeeds('mosquitto_sub', args)).split('\n').slice(0, -1)
}

async function retained({ port }: End, filter: string, count: number): Promise<string[]> {
  const args = ['-p', port, '-t', filter, '-F', '%t %p %r', '-C', String(count), '-W', '25']
  return (await succeeds('mosquitto_sub', args)).split('\n').slice(0, -1).toSorted()
}

const state = '$SYS/broker/connection/edge/state'

const numbered = (name: string, count: number): string[] => Array.from({ length: count }, (_, at) => `${name} ${at}`)

for (const version of ['mqttv31', 'mqttv311', 'mqttv50'])
  describe(version, { tags: version === 'mqttv31' ? ['full'] : [] }, () => {
    beforeEach(() => configure(`bridge_protocol_version ${version}`))

    test('forwards messages of each QoS once in both directions', async () => {
      await linked()
      for (const [from, to] of [
        [mosquitto, godwit],
        [godwit, mosquitto],
      ] as const) {
        // At the broker where the messages are published, a returned message would be a duplicate.
        await Promise.all([keep(from), keep(to)])
        const sent = [1, 2].flatMap((qos) => numbered(`QoS ${qos}`, 100))
        for (const qos of [1, 2]) await publish(from, `a/${qos}`, numbered(`QoS ${qos}`, 100), '-q', String(qos))
        await publish(to, 'a', ['end'], '-q', '2')
        for (const end of [from, to]) expect((await kept(end, 201)).toSorted()).toEqual([...sent, 'end'].toSorted())
      }
    })

    test('forwards existing and new retained messages, and the state of the bridge', async () => {
      await linked()
      await publish(godwit, 'r/ours', ['1'], '-r', '-q', '1')
      await publish(mosquitto, 'r/theirs', ['2'], '-r', '-q', '1')
      await keep(godwit)
      await keep(mosquitto)
      await publish(godwit, 'a', ['1'], '-q', '1')
      await publish(mosquitto, 'a', ['1'], '-q', '1')
      for (const end of [godwit, mosquitto]) {
        await kept(end, 2)
        expect(await retained(end, 'r/#', 2)).toEqual(['r/ours 1 1', 'r/theirs 2 1'])
      }
      expect(await retained(godwit, state, 1)).toEqual([`${state} 1 1`])
      await mosquitto.program.kill()
      const watcher = new Program('mosquitto_sub', ['-p', godwit.port, '-t', state])
      await watcher.out.until('0\n')
    })
  })

describe('a restart', () => {
  beforeEach(() => configure('cleansession false'))

  for (const [name, signal] of [
    ['godwit, killed', 'SIGKILL'],
    ['godwit, stopped', 'SIGTERM'],
    ['mosquitto, stopped', 'SIGTERM'],
  ] as const)
    test(`of ${name}: loses and repeats no message`, async () => {
      await linked()
      const [restarted, other] = name.startsWith('godwit') ? [godwit, mosquitto] : [mosquitto, godwit]
      await Promise.all([keep(restarted), keep(other)])
      // After its restart, Mosquitto 2.0 publishes released messages again if more than 20 were in flight, against [MQTT-4.3.3-6].
      const back = numbered('back', restarted === mosquitto ? 20 : 200)
      await publish(restarted, 'a/2', back, '-q', '2')
      // Some messages are in flight when the broker stops; the others are queued on the other side.
      const flow = publish(other, 'a/2', numbered('QoS 2', 500), '-q', '2')
      await publish(other, 'a/1', ['first'], '-q', '2')
      restarted.program.signal(signal)
      await restarted.program.code
      await flow
      await publish(other, 'a/1', numbered('QoS 1', 200), '-q', '1')
      // After a failed attempt to connect, Mosquitto sends a released QoS 2 message again, against [MQTT-4.3.3-6].
      if (other === mosquitto) other.program.signal('SIGSTOP')
      try {
        restarted.program = await restarted.start()
      } finally {
        other.program.signal('SIGCONT')
      }
      await publish(other, 'a/2', ['end'], '-q', '2')
      await publish(restarted, 'a/2', ['end'], '-q', '2')
      // In any order: when more messages are queued than may be in flight, Mosquitto sends new ones before the queued ones.
      const sent = [...back, ...numbered('QoS 2', 500), ...numbered('QoS 1', 200), 'first', 'end', 'end']
      for (const end of [restarted, other]) expect((await kept(end, sent.length)).toSorted()).toEqual(sent.toSorted())
      expect(await retained(godwit, state, 1)).toEqual([`${state} 1 1`])
    })
})
