// node bench/codec.mjs
// CPU time to decode PUBLISH and PUBACK: the zero-copy path of a connection, and mqtt-packet's parser on the same chunks.
// Neither routes the messages. Only the connection validates them and looks up their topics.
import { generate, parser } from 'mqtt-packet'
import { TopicTable } from '../dist/base/message/topic.js'
import { Pace } from '../dist/base/util/pace.js'
import { Connection } from '../dist/mqtt/connection.js'
import { SendTurn } from '../dist/mqtt/send-turn.js'
import { PacketDecoder } from '../dist/mqtt/packets.js'
import { defaultLimits as limits } from '../dist/clients/limits/limits.js'
import { median } from './support/report.mjs'
import { sized } from './support/size.mjs'

const perChunk = 500
const chunks = sized(1000, 2)
const rounds = sized(7, 1)
const packets = {
  PUBLISH: (at) => ({ cmd: 'publish', topic: `site/${at % 10}`, qos: 1, messageId: at + 1, payload: 'x'.repeat(100) }),
  PUBACK: (at) => ({ cmd: 'puback', messageId: at + 1 }),
}

let decoded = 0
/** Keeping the last packet stops V8 from optimizing its allocation away. */
const last = { packet: undefined }

function count(packet) {
  last.packet = packet
  decoded++
}

function zeroCopy() {
  const clock = { now: () => 1, endOfTurn: (run) => run() }
  const received = (_, packet) => count(packet)
  const connection = new Connection(
    { remote: 'bench', write() {} },
    {
      events: { connect: (from) => from.accept(false, {}), publish: received, puback: received },
      decoder: new PacketDecoder(limits),
      topics: new TopicTable(1, 256),
      turn: new SendTurn(() => {}),
      pace: new Pace(clock, () => {}),
      clock,
      log: console,
      limits,
    },
  )
  connection.data(generate({ cmd: 'connect', clientId: 'bench' }))
  return (chunk) => connection.data(chunk)
}

function library() {
  const own = parser().on('packet', count)
  return (chunk) => own.parse(chunk)
}

function nsPerPacket(decode, chunk) {
  decoded = 0
  const start = process.cpuUsage()
  for (let left = chunks; left > 0; left--) decode(chunk)
  const { user, system } = process.cpuUsage(start)
  if (decoded !== chunks * perChunk) throw new Error('packets are missing')
  return (1000 * (user + system)) / decoded
}

for (const [name, packetAt] of Object.entries(packets)) {
  const chunk = Buffer.concat(Array.from({ length: perChunk }, (_, at) => generate(packetAt(at))))
  const [ours, theirs] = [zeroCopy(), library()].map((decode) =>
    median(Array.from({ length: rounds }, () => nsPerPacket(decode, chunk))),
  )
  const ratio = (theirs / ours).toFixed(1)
  console.log(`${name}: zero-copy ${ours.toFixed(0)} ns, mqtt-packet ${theirs.toFixed(0)} ns, ratio ${ratio}`)
}
