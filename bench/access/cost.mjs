// CPU time that 100 permission rules add to each message, in nanoseconds. Two brokers without sockets, one with rules and one
// without, process the same packets in alternating slices. Differences between slices vary less than those between processes.
// Each broker has its own thread, because V8 compiles code for each thread: with shared code, the rules would also slow down the
// broker without rules.
import { isMainThread, parentPort, Worker, workerData } from 'node:worker_threads'
import mqttPacket from 'mqtt-packet'
import { compileRules } from '../../dist/peers/access/rules/rules.js'
import { FleetBroker } from '../../dist/fleet/fleet-broker.js'
import { defaultLimits } from '../../dist/peers/limits/limits.js'
import { alone } from '../../dist/cluster/alone.js'
import { MemoryStore } from '../../dist/store/memory-store.js'
import { sized } from '../support/size.mjs'

const messagesInChunk = 500
const messagesInSlice = 10_000

const warmings = sized(20, 1)

/** Starts both brokers. @returns for each of `pairs` pairs of slices, the nanoseconds that `rules` add to a message */
export async function costs(load, rules, pairs) {
  const sides = [new Thread({ ...load, rules: [] }), new Thread({ ...load, rules })]
  for (let warm = 0; warm < warmings; warm++) for (const side of sides) await side.slice()
  const found = []
  for (let pair = 0; pair < pairs; pair++) {
    const ns = []
    for (const at of pair % 2 === 0 ? [0, 1] : [1, 0]) ns[at] = await sides[at].slice()
    found.push(ns[1] - ns[0])
  }
  for (const side of sides) await side.end()
  return found
}

/** A `Side` in its own thread. */
class Thread {
  #worker

  constructor(workerData) {
    this.#worker = new Worker(new URL(import.meta.url), { workerData })
  }

  slice() {
    return new Promise((resolve, reject) => {
      this.#worker.removeAllListeners()
      this.#worker.once('message', resolve).once('error', reject)
      this.#worker.postMessage(undefined)
    })
  }

  end() {
    return this.#worker.terminate()
  }
}

/** A broker with pairs of a publisher and a subscriber. Each pair has its own topic. */
class Side {
  #turns = []
  #publishers
  #subscribers
  #chunks
  #messages
  #rounds

  constructor(qos, couples, policies) {
    const log = { debug() {}, info() {}, warn: console.error, error: console.error }
    const broker = new FleetBroker({
      host: {
        clock: {
          now: () => 0,
          wall: () => 0,
          every: () => () => {},
          endOfTurn: (run) => void this.#turns.push(run),
        },
        random: { bytes: (count) => new Uint8Array(count), below: () => 1 },
        log,
      },
      limits: { ...defaultLimits, sysSeconds: 0 },
      store: new MemoryStore(),
      cluster: alone,
      hooks: {},
      policySet: { policies, named: (user) => ({ user }) },
      observer: {},
      version: 'bench',
      heapBytes: () => 0,
    })
    const topicOf = (at) => `bench/p${at}/x`
    const frame = (at) =>
      mqttPacket.generate({ cmd: 'publish', topic: topicOf(at), payload: 'x'.repeat(64), qos, messageId: 1 })
    this.#chunks = Array.from({ length: couples }, (_, at) =>
      Buffer.concat(Array.from({ length: messagesInChunk }, () => frame(at))),
    )
    this.#rounds = Math.ceil(messagesInSlice / messagesInChunk / couples)
    this.#messages = couples * messagesInChunk * this.#rounds
    this.#publishers = this.#chunks.map((_, at) => this.#client(broker, `p${at}`))
    this.#subscribers = this.#chunks.map((_, at) => {
      const subscriber = this.#client(broker, `s${at}`, qos === 0 ? undefined : frame(at).length)
      const subscriptions = [{ topic: `bench/p${at}/+`, qos }]
      subscriber.client.data(mqttPacket.generate({ cmd: 'subscribe', messageId: 1, subscriptions }))
      this.#turn()
      return subscriber
    })
  }

  /** @returns nanoseconds for each message */
  slice() {
    let taken = 0
    const begun = process.hrtime.bigint()
    for (let round = 0; round < this.#rounds; round++) {
      for (const [at, { client }] of this.#publishers.entries()) client.data(this.#chunks[at])
      this.#turn()
      for (const { client, answers } of this.#subscribers) {
        taken += answers.length
        for (const answer of answers.splice(0)) client.data(answer)
      }
      this.#turn()
    }
    const ns = Number(process.hrtime.bigint() - begun) / this.#messages
    if (taken === 0 && this.#subscribers[0].answering) throw new Error('the subscribers received nothing')
    return ns
  }

  /** @param bytes size of each PUBLISH that the client receives and acknowledges; undefined: it acknowledges nothing */
  #client(broker, clientId, bytes) {
    const answers = []
    const stream = {
      remote: '127.0.0.1:1',
      write: (written, done) => {
        if (bytes !== undefined && written[0] === 0x32) answers.push(acknowledgements(written, bytes))
        this.#turns.push(done)
      },
      pause() {},
      end() {},
      destroy() {},
    }
    const client = broker.accept(stream)
    const connect = { cmd: 'connect', protocolId: 'MQTT', protocolVersion: 4, clean: true, clientId, keepalive: 0 }
    client.data(mqttPacket.generate(connect))
    this.#turn()
    return { client, answers, answering: bytes !== undefined }
  }

  #turn() {
    while (this.#turns.length > 0) for (const run of this.#turns.splice(0)) run()
  }
}

/** Creates a PUBACK for each frame in `written`. All frames have the same size; the packet id is before the payload of 64 bytes. */
function acknowledgements(written, bytes) {
  const answer = Buffer.alloc((written.length / bytes) * 4)
  for (let at = 0, to = 0; at < written.length; at += bytes, to += 4) {
    answer[to] = 0x40
    answer[to + 1] = 2
    answer[to + 2] = written[at + bytes - 66]
    answer[to + 3] = written[at + bytes - 65]
  }
  return answer
}

if (!isMainThread) {
  const { qos, couples, rules } = workerData
  const side = new Side(qos, couples, rules.length === 0 ? [] : [compileRules(rules)])
  parentPort.on('message', () => parentPort.postMessage(side.slice()))
}
