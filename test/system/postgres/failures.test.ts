// Three brokers and three PostgreSQL servers under load. TEST_SEED selects the failures, TEST_CASES their number.
import { randomInt } from 'node:crypto'
import { setTimeout as delay } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { DefaultClients } from '../../support/default-clients.ts'
import { SeededRandom } from '../../support/random.ts'
import type { Broker } from './broker.ts'
import { Load, patience } from './load.ts'
import { type Node, startNodes } from './nodes.ts'
import { Patroni } from './patroni.ts'
import { caseCount, givenSeed } from '../../support/size.ts'

const rounds = caseCount(9, 200)
const seed = givenSeed ?? randomInt(1_000_000)

interface Round extends Node {
  readonly others: readonly Node[]
  readonly patroni: Patroni
  readonly load: Load
  readonly random: SeededRandom
}

/** The first rounds take each one in turn. Later ones select by weight, which is low for those that take long. */
const failures: readonly (readonly [name: string, weight: number, run: (round: Round) => Promise<void>])[] = [
  ['kill a broker', 5, ({ broker }) => restart(broker, false)],
  ['delete a disk', 8, ({ broker }) => restart(broker, true)],
  ['kill a broker until it is taken over', 3, failOver],
  ['kill the primary and a broker', 2, killPrimary],
  ['cut a broker from the database', 4, cutDatabase],
  ['cut the links to a broker', 3, cutNodes],
  ['isolate a broker until it is taken over', 2, isolate],
  ['delete all disks', 1, replaceAll],
  ['cut all brokers from the database', 1, cutAllFromDatabase],
]

const timesMs = new Map<string, number[]>()

async function timed(name: string, work: Promise<unknown>): Promise<void> {
  const startMs = performance.now()
  await work
  timesMs.set(name, [...(timesMs.get(name) ?? []), Math.round(performance.now() - startMs)])
}

async function restart(broker: Broker, losesDisk: boolean): Promise<void> {
  await broker.kill(losesDisk)
  await broker.start()
}

async function replaceAll(round: Round): Promise<void> {
  await Promise.all([round, ...round.others].map(({ broker }) => restart(broker, true)))
}

function startDefaultClients(round: Round): Promise<DefaultClients> {
  return DefaultClients.start(() => [round, ...round.others].map(({ broker }) => broker.port))
}

async function failOver(round: Round): Promise<void> {
  const { broker, others, load, random } = round
  const clients = await startDefaultClients(round)
  const findSession = await load.sessionAt(broker)
  await broker.kill(random.once(2))
  await timed('failover after a kill', findSession(random.pick(others).broker))
  await load.progress()
  await clients.verify()
  await broker.start()
}

/** Without its disk, the broker depends on what the standby has. */
async function killPrimary({ patroni, broker }: Round): Promise<void> {
  await patroni.killPrimary(() => broker.kill(true))
  await broker.start()
}

async function cutDatabase({ broker, toDatabase, random }: Round): Promise<void> {
  for (const link of toDatabase) link.cut()
  await delay(random.below(random.once(5) ? 5000 : 1000))
  const isKilled = random.once(2)
  if (isKilled) await broker.kill(true)
  for (const link of toDatabase) link.restore()
  if (isKilled) await broker.start()
}

async function cutAllFromDatabase(round: Round): Promise<void> {
  const clients = await startDefaultClients(round)
  const links = [round, ...round.others].flatMap(({ toDatabase }) => toDatabase)
  for (const link of links) link.cut()
  await clients.untilAttemptFailed()
  for (const link of links) link.restore()
  await clients.verify()
}

async function cutNodes({ fromNodes, random }: Round): Promise<void> {
  fromNodes.cut()
  await delay(random.below(1000))
  fromNodes.restore()
}

async function isolate({ broker, fromNodes, toDatabase, others, load, random }: Round): Promise<void> {
  const { pid, err } = broker.program
  const toNodes = others.map((other) => other.fromNodes)
  // The session begins while the nodes connect again.
  for (const link of [fromNodes, ...toNodes]) {
    link.cut()
    link.restore()
  }
  const findSession = await load.sessionAt(broker)
  for (const link of [fromNodes, ...toDatabase]) link.cut()
  for (const link of toNodes) link.cut(pid)
  await timed('failover after isolation', findSession(random.pick(others).broker))
  load.avoid(broker)
  await load.progress()
  for (const link of [fromNodes, ...toDatabase, ...toNodes]) link.restore()
  await timed('fencing', err.until('this node was replaced: all clients'))
  await expect.poll(() => broker.port, patience).toBe(0)
  await broker.start()
  load.avoid(undefined)
}

function print(line: string): void {
  process.stdout.write(`${line}\n`)
}

const title = `${rounds} failures lose no acknowledged message, and repeat none with QoS 2 (TEST_SEED=${seed})`

test(title, { timeout: 300_000 + rounds * 30_000 }, async () => {
  const patroni = new Patroni()
  await patroni.start()
  const nodes = await startNodes(patroni.ports)
  const brokers = nodes.map(({ broker }) => broker)
  const load = new Load(brokers, ~seed)
  await load.start()
  const random = new SeededRandom(seed)
  const weighted = failures.flatMap((failure) => Array.from({ length: failure[1] }, () => failure))
  for (let round = 0; round < rounds; round++) {
    const [name, , run] = failures[round] ?? random.pick(weighted)
    const node = random.pick(nodes)
    const others = nodes.filter((other) => other !== node)
    print(`${new Date().toISOString()} round ${round + 1}, from m${load.published}: ${name} (${node.broker.name})`)
    await timed(
      `round "${name}"`,
      run({ ...node, others, patroni, load, random }).then(() => load.progress()),
    )
    expect(brokers.flatMap(({ name, port }) => (port === 0 ? `${name} has exited` : []))).toEqual([])
  }
  for (const [name, times] of [...timesMs].sort()) {
    times.sort((a, b) => a - b)
    print(`${name}: ${times.length} times, median ${times[times.length >> 1]} ms, longest ${times.at(-1)} ms`)
  }
  const { acknowledged, wills } = await load.verify()
  print(
    `delivered: all ${acknowledged[1]} acknowledged messages with QoS 1, ${acknowledged[2]} with QoS 2, ${wills} wills`,
  )
})
