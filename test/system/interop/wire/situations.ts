import mqttPacket, { type IConnectPacket, type IPublishPacket, type Packet, type QoS } from 'mqtt-packet'
import { connectPacket } from '../../../support/raw.ts'
import type { Recorder } from './recorder.ts'

// A client never writes after a packet that may end its connection, because timing would then decide between FIN and reset.

/** One run of a situation, with one broker, transport and version. */
export interface Run {
  /** The client id and the first topic level, which no other run has. */
  readonly id: string
  readonly version: 4 | 5
  /** `single` is a listener that takes one connection; `plain` uses TCP in all runs. */
  open(listener?: 'single' | 'plain'): Promise<Recorder>
  /** Restarts the broker with SIGTERM, when all runs have asked for it. */
  restart(): Promise<void>
}

/** @returns the connection to compare, which has ended */
export type Situation = (run: Run) => Promise<Recorder>

type Options = Partial<IConnectPacket>

export const account = { username: 'ann', password: Buffer.from('secret') }
const persistent: Options = { clean: false, properties: { sessionExpiryInterval: 3600 } }
const ping: Packet = { cmd: 'pingreq' }

export const deliveries: Record<string, Situation> = {
  async backlog(run) {
    await leaveBacklog(run, messages(run, 6))
    return wake(run, 6)
  },
  async 'long backlog'(run) {
    await leaveBacklog(run, messages(run, 50, { qos: 1 }))
    const client = await connect(run, persistent)
    await client.received('publish', 20)
    // The position of PINGRESP shows the first window.
    await client.send(ping).received('pingresp')
    return acknowledge(client, 50)
  },
  async 'large messages'(run) {
    await leaveBacklog(run, messages(run, 2, { payload: 'x'.repeat(6000) }))
    return wake(run, 2)
  },
  async 'unacknowledged messages'(run) {
    await (await leaveInFlight(run)).leave()
    return resume(run)
  },
  async 'retained messages'(run) {
    await publishAll(run, messages(run, 60, { retain: true }))
    const client = await connect(run)
    await client.send(subscribe(`${run.id}/#`, 0), ping).received('publish', 60)
    await client.received('pingresp')
    return client.leave()
  },
  async 'unsorted retained messages'(run) {
    await publishAll(run, messages(run, 2, { retain: true }).toReversed())
    const client = await connect(run)
    await client.send(subscribe(`${run.id}/#`, 0)).received('publish', 2)
    return client.leave()
  },
  async 'two subscriptions'(run) {
    await publishAll(run, messages(run, 2, { retain: true, qos: 1 }))
    const client = await connect(run)
    await client.send(subscribe(`${run.id}/1`), { ...subscribe(`${run.id}/2`), messageId: 2 }).received('suback', 2)
    return acknowledge(client, 2)
  },
  async 'own message'(run) {
    const client = await subscriber(run)
    await client.send(publish(`${run.id}/1`)).received('puback')
    return acknowledge(client, 1)
  },
  async takeover(run) {
    const old = await connect(run, persistent)
    await (await connect(run, persistent)).leave()
    return old.ended()
  },
  async 'will at a takeover'(run) {
    const watcher = await ask(await connect(run), subscribe(`${run.id}/#`, 0), 'suback')
    await connectWithWill(run)
    await ask(await connectWithWill(run), publish(`${run.id}/online`), 'puback')
    return (await ask(watcher, ping, 'pingresp')).leave()
  },
  async 'session after a takeover'(run) {
    await leaveInFlight(run)
    return resume(run)
  },
}

export const restarts: Record<string, Situation> = {
  async stop(run) {
    const client = await subscriber(run)
    await run.restart()
    return client.ended()
  },
  async 'will at a stop'(run) {
    await connectWithWill(run)
    await run.restart()
    const watcher = await ask(await connect(run), subscribe(`${run.id}/#`, 0), 'suback')
    return (await ask(watcher, ping, 'pingresp')).leave()
  },
  async 'backlog after a restart'(run) {
    await leaveBacklog(run, messages(run, 6))
    await run.restart()
    // Without SUBSCRIBE, because SUBACK can overtake the messages that godwit reads from the disk.
    const client = await connect(run, persistent)
    return acknowledge(await client.received('publish', 6), 6)
  },
  async 'session after a restart'(run) {
    await leaveInFlight(run)
    await run.restart()
    return resume(run)
  },
}

/** The lines of mosquitto.conf that `refusals` need. */
export const restrictions = [
  'allow_zero_length_clientid false',
  'retain_available false',
  'max_packet_size 500',
  'message_size_limit 100',
  'max_keepalive 600',
]

export const refusals: Record<string, Situation> = {
  'wrong password': logsIn({ password: Buffer.from('wrong') }),
  'no user name': async (run) => (await run.open()).send(connectPacket(run.version, { clientId: run.id })).ended(),
  'empty client id': logsIn({ clientId: '' }),
  'long keep alive': logsIn({ keepalive: 601 }),
  'unknown authentication method': logsIn({ properties: { authenticationMethod: 'unknown' } }),
  'forbidden will': logsIn({ will: { topic: 'forbidden', payload: 'x' } }),
  'retained will': logsIn({ will: { topic: 'will', payload: 'x', retain: true } }),
  'will above max_qos': logsIn({ will: { topic: 'will', payload: 'x', qos: 2 } }),
  'large will': logsIn({ will: { topic: 'will', payload: 'x'.repeat(101) } }),
  async 'unknown version'(run) {
    const bytes = mqttPacket.generate(connectOf(run))
    bytes[bytes.indexOf('MQTT') + 4] = 6
    return (await run.open()).send(bytes).ended()
  },
  async 'too many connections'(run) {
    const first = await run.open('single')
    await first.send(connectOf(run, { clientId: `${run.id}-first` })).received('connack')
    const client = await run.open('single')
    await finishLogIn(await client.send(connectOf(run)).received('connack'))
    // If a broker closes without reading, the arrival of the first bytes decides between FIN and reset.
    if (client.packets.length === 0 && client.ending[0] === 'reset') client.ending[0] = 'FIN'
    return client
  },
  'no CONNECT': async (run) => (await run.open()).send(ping).ended(),
  'second CONNECT': async (run) => (await connect(run)).send(connectOf(run)).ended(),
  silence: async (run) => (await connect(run, { keepalive: 1 })).ended(),
  'forbidden message': sends(publish('forbidden'), 'puback'),
  'forbidden filter': sends(subscribe('forbidden', 1), 'suback'),
  'invalid topic': sends(publish('a/#'), 'puback'),
  'invalid filter': sends(subscribe('a/#/b'), 'suback'),
  'retain flag': sends(publish('a', { retain: true }), 'puback'),
  'message above max_qos': sends(publish('a', { qos: 2 }), 'pubrec'),
  'filter above max_qos': sends(subscribe('b'), 'suback'),
  'large payload': sends(publish('a', { payload: 'x'.repeat(101) }), 'puback'),
  'large packet': sends(publish('a'.repeat(600)), 'puback'),
  'unknown packet id': sends({ cmd: 'pubrel', messageId: 7 }, 'pubcomp'),
  'unknown subscription': sends({ cmd: 'unsubscribe', messageId: 1, unsubscriptions: ['a'] }, 'unsuback'),
}

function logsIn(options: Options): Situation {
  return async (run) => finishLogIn(await connect(run, options))
}

function finishLogIn(client: Recorder): Promise<Recorder> {
  const [connack] = client.all('connack')
  return (connack?.reasonCode ?? connack?.returnCode) === 0 ? client.leave() : client.ended()
}

function sends(packet: Packet, answer: Packet['cmd']): Situation {
  return async (run) => {
    const client = await connect(run)
    await client.send(packet).received(answer)
    // PINGRESP shows that the connection has stayed open.
    await client.send(ping).received('pingresp')
    return client.leave()
  }
}

function connectOf(run: Run, options: Options = {}): Packet {
  return connectPacket(run.version, { clientId: run.id, keepalive: 600, ...account, ...options })
}

function publish(topic: string, options: Partial<IPublishPacket> = {}): IPublishPacket {
  return { cmd: 'publish', topic, payload: 'x', qos: 1, messageId: 1, dup: false, retain: false, ...options }
}

function subscribe(topic: string, qos: QoS = 2): Packet {
  return { cmd: 'subscribe', messageId: 1, subscriptions: [{ topic, qos }] }
}

/** Messages with numbered topics in alphabetical order, and with QoS 1 and 2 in turn. */
function messages(run: Run, count: number, options: Partial<IPublishPacket> = {}): IPublishPacket[] {
  return Array.from({ length: count }, (_, at) =>
    publish(`${run.id}/${String(at + 1).padStart(String(count).length, '0')}`, {
      messageId: at + 1,
      qos: at % 2 === 0 ? 1 : 2,
      ...options,
    }),
  )
}

async function connect(run: Run, options?: Options): Promise<Recorder> {
  return (await run.open()).send(connectOf(run, options)).received('connack')
}

function connectWithWill(run: Run): Promise<Recorder> {
  const will = { topic: `${run.id}/will`, payload: 'x', retain: true }
  return connect(run, { ...persistent, clientId: `${run.id}-device`, will })
}

async function subscriber(run: Run): Promise<Recorder> {
  return (await connect(run, persistent)).send(subscribe(`${run.id}/#`)).received('suback')
}

async function publishAll(run: Run, packets: readonly IPublishPacket[]): Promise<void> {
  const client = await run.open('plain')
  await client.send(connectOf(run, { clientId: `${run.id}-publisher` })).received('connack')
  for (const packet of packets) {
    if (packet.qos === 1) await ask(client, packet, 'puback')
    else {
      await ask(client, packet, 'pubrec')
      await ask(client, { cmd: 'pubrel', messageId: packet.messageId! }, 'pubcomp')
    }
  }
  await client.leave()
}

function ask(client: Recorder, packet: Packet, answer: Packet['cmd']): Promise<Recorder> {
  return client.send(packet).received(answer, client.all(answer).length + 1)
}

async function leaveBacklog(run: Run, packets: readonly IPublishPacket[]): Promise<void> {
  await (await subscriber(run)).leave()
  await publishAll(run, packets)
}

/** Connects and subscribes again, as firmware does at each wake. */
async function wake(run: Run, count: number): Promise<Recorder> {
  const client = await subscriber(run)
  return acknowledge(await client.received('publish', count), count)
}

/** @returns a client that owes PUBACK, PUBCOMP, PUBACK and PUBREC for four messages */
async function leaveInFlight(run: Run): Promise<Recorder> {
  const client = await subscriber(run)
  await publishAll(run, messages(run, 4))
  await client.received('publish', 4)
  return ask(client, { cmd: 'pubrec', messageId: client.all('publish')[1]!.messageId! }, 'pubrel')
}

/** Continues the session of `leaveInFlight`. */
async function resume(run: Run): Promise<Recorder> {
  const client = await connect(run, persistent)
  await client.received('publish', 3)
  await client.received('pubrel')
  return client.leave()
}

async function acknowledge(client: Recorder, count: number): Promise<Recorder> {
  for (let at = 0; at < count; at++) {
    await client.received('publish', at + 1)
    const { qos, messageId = 0 } = client.all('publish')[at]!
    if (qos === 2) await ask(client, { cmd: 'pubrec', messageId }, 'pubrel')
    client.send({ cmd: qos === 2 ? 'pubcomp' : 'puback', messageId })
  }
  await ask(client, ping, 'pingresp')
  return client.leave()
}
