import { gzipSync } from 'node:zlib'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import type { FleetBroker } from '../../../src/fleet/fleet-broker.ts'
import { sparkplugFormat } from '../../../src/payloads/formats/formats.ts'
import { Bridge } from '../../../src/outputs/bridges/bridge.ts'
import type { BridgeRule } from '../../../src/outputs/bridge-topics.ts'
import type { LoadedOutput } from '../../../src/outputs/definition.ts'
import type { Outputs } from '../../../src/outputs/outputs.ts'
import { SparkplugBirths } from '../../../src/fleet/sparkplug/births.ts'
import type { TestClient } from '../../cluster/support/client.ts'
import { Machine } from '../../cluster/support/machine.ts'
import { TestCluster, type TestClusterOptions } from '../../cluster/support/test-cluster.ts'
import { encoded } from '../../payloads/formats/sparkplug-payloads.ts'
import { bridgeSettings, rule, SimulatedRemote } from '../../outputs/bridges/simulated-remote.ts'
import { bufferDefinition } from '../../sim/outputs.ts'
import type { Process } from '../../sim/process.ts'
import { Deployment } from '../../sim/replica/deployment.ts'
import { assemblyOf } from '../../cluster/support/node.ts'

// A step is `KIND SEQ [=NAME] [@TIME] [FLAGS]`, without spaces.
//
//   KIND    N, n: NBIRTH and NDATA. D, d and E, e: the same for two devices. c: NCMD. r: DRECORD. X: NDEATH. x: DDEATH
//   NAME    of alias 1
//   TIME    in milliseconds, or seconds with an s; default: SEQ
//   FLAGS   ! DUP   ~ QoS 0   ^ retained   - no timestamp   z compressed   u in microseconds   w by the clock of the broker
//           + also alias 2   * another type   & with the name q   # no seq   % from another client
//
// A number lets so many seconds pass. After the first word `bridge`, the client is the bridge of another broker.

const formats = [{ filter: 'spBv1.0/#', format: sparkplugFormat }]
const kinds: Record<string, string> = {
  N: 'NBIRTH/n',
  D: 'DBIRTH/n/d',
  E: 'DBIRTH/n/e',
  n: 'NDATA/n',
  d: 'DDATA/n/d',
  e: 'DDATA/n/e',
  c: 'NCMD/n',
  r: 'DRECORD/n/d',
  X: 'NDEATH/n',
  x: 'DDEATH/n/d',
}

function packetOf(step: string, wallStartMs = 0) {
  const [, kind, seq, name, time = seq, unit, flags] = /^(\w)(\d+)(?:=(\w))?(?:@(\d+)(s)?)?(.*)$/.exec(step)!
  const metrics: object[] = [
    { alias: 1, intValue: 0, ...(name && { name, datatype: 3 }), ...(flags!.includes('*') && { datatype: 7 }) },
  ]
  if (flags!.includes('+')) metrics.push({ alias: 2, intValue: 0 })
  if (flags!.includes('&')) metrics.push({ alias: 1, name: 'q', intValue: 0 })
  const timeMs = (flags!.includes('w') ? wallStartMs : 1e12) + Number(time) * (unit ? 1000 : 1)
  const timestamp = flags!.includes('-') ? undefined : timeMs * (flags!.includes('u') ? 1000 : 1)
  const plain = encoded({ timestamp, ...(!flags!.includes('#') && { seq: Number(seq) % 256 }), metrics })
  return {
    topic: `spBv1.0/g/${kinds[kind!]}`,
    payload: flags!.includes('z') ? encoded({ uuid: 'SPBV1.0_COMPRESSED', body: gzipSync(plain) }) : plain,
    qos: flags!.includes('~') ? 0 : 1,
    dup: flags!.includes('!'),
    retain: flags!.includes('^'),
  } as const
}

/** @returns gives the name that each message of data has got; ?: none */
function watchNames(): () => string {
  const addBirth = vi.spyOn(SparkplugBirths.prototype, 'addBirth')
  onTestFinished(() => addBirth.mockRestore())
  return () =>
    addBirth.mock.calls
      .filter(([{ topic }]) => /^spBv1.*(DATA|CMD)/.test(topic.name))
      .map(([{ origin }]) => /^\[\["(\w)"/.exec(origin.sparkplug?.birth ?? '')?.[1] ?? '?')
      .join('')
}

function publish(world: TestCluster, client: TestClient, step: string, wallStartMs?: number): void {
  const { topic, payload, qos, ...flags } = packetOf(step, wallStartMs)
  const id = client.publish(topic, payload as never, qos, flags)
  if (qos === 0) world.run(5)
  else world.until(() => client.hasAck(id))
}

function startAlone(world: TestCluster): void {
  world.starts++
  world.machine('a').startAlone()
}

function alone(options: TestClusterOptions): TestCluster {
  const world = new TestCluster([], { formats, networkConditions, ...options })
  world.machines.set('a', new Machine('a', world, []))
  startAlone(world)
  return world
}

const networkConditions = { latencyMs: [1, 4], syncMs: [3, 6], spikeProbability: 0 } as const

function namesOf(steps: string, options: TestClusterOptions = {}): string {
  const names = watchNames()
  const world = alone(options)
  const kind = steps.startsWith('bridge ') ? ({ bridge: true, version: 4 } as const) : {}
  const connect = (id = 'edge', clean = false) => world.client('a', id, { clean, expirySeconds: 1000, ...kind })
  let client = connect()
  const wallStartMs = Math.floor(world.machine('a').process.wall())
  for (const step of steps.replace('bridge ', '').split(' '))
    if (step === 'kill' || step === 'power') {
      world.crash('a', step)
      startAlone(world)
      client = connect()
    } else if (step === 'resume' || step === 'clean') client = connect('edge', step === 'clean')
    else if (step === 'other') client = connect('other')
    else if (Number(step) > 0) world.run(1000 * Number(step))
    else publish(world, /^c|%/.test(step) ? connect('host') : client, step, wallStartMs)
  return names()
}

describe.each(['fsync', 'os', 'memory'] as const)('a crash after the acknowledgement, with the class %s', (level) => {
  const rules = { none: false, of: () => level }
  const keeping = { durability: 'fsync', overflow: 'drop-newest', rules } as never
  test.each([
    ['N0=a kill n1', 'a'],
    ['N0=a power n1', 'a'],
    ['N0=a D1=x N0=b@5 D1=y@6 power d2@7 n3@8', 'yb'],
    ['N0=a n1 n2 power n3', 'aaa'],
  ])('%s', (steps, names) => expect(namesOf(steps, { keeping })).toBe(names))
})

// Also a replica that counts as current may be from an old dump.
test.each(['reject', 'continue'] as const)('a restore from a replica ends births (%s)', (whenUnreachable) => {
  const names = watchNames()
  const world = new Deployment(['a'], { formats })
  world.settings = { ...world.settings, whenUnreachable }
  const session = { clean: false, expirySeconds: 1000 }
  const client = world.begin().client('a', 'edge', session)
  publish(world, client, 'N0=a')
  if (whenUnreachable === 'continue') world.database.cut.add('a')
  publish(world, client, 'N0=b@5')
  world.destroy('a')
  world.database.cut.clear()
  world.boot('a')
  publish(world, world.client('a', 'edge', session), 'n1@6')
  expect(names()).toBe('?')
})

const range = (from: number, to: number, flags = ''): string =>
  Array.from({ length: to - from + 1 }, (_, at) => `n${from + at}${flags}`).join(' ')

test.each([
  // Repetitions.
  ['N0=a n1 D2=x n1! D2=x! n3 d4', 'aaax'],
  ['N0=a n1 D2=x n1 D2=x n3 d4', 'aaax'],
  ['N0=a D1=x d2~ N0=a! D1=x! d3~', 'xx'],
  ['N0=a n1 n2 N0=a! n3', 'aaa'],
  ['N0=a- n1- n2- n1-! n2-! n3-', 'aaaaa'],
  ['N0=a n1 n2 kill n1! n2! n3', 'aaaaa'],
  ['N0=a n1 n2 kill n1 n2 n3', 'aaaaa'],
  ['N0=a D1=x d2 kill N0=a! D1=x! d2! d3', 'xxx'],
  ['N0=a n1 n2 N0=a n1@7 n2@8', 'aaaa'],
  // Rebirths within one tick of the clock.
  ['N0=a@0 D1=x@0 E2=u@0 d3@0 N0=a@0 D1=x@0 E2=u@0 e3@0 D4=y@0 N0=a@0 D1=x@0 E2=u@0 n3@0 d4 e5', 'xuaxu'],
  // A repetition never gets the names of a later birth.
  ['N0=a D1=x d2 D3=y d2! D3=y! d4', 'x?y'],
  ['N0=a D1=x d2 D3=y kill d2! D3=y! d4', 'x?y'],
  ['N0=a n1 N0=b@5 n1 N0=b@5 n1@6', 'a?b'],
  ['N0=a n1 N0=b@5 kill n1! N0=b@5! n1@6', 'a?b'],
  ['N0=a E1=u D2=x e3 E4=v D5=y D2=x! e3! E4=v! D5=y! e6 d7 n8', 'u?vya'],
  // Lost births.
  ['N0=a n1 n2 n1@11 n2@12 n3@13', 'aa???'],
  ['N0=a n1 n2 n1@11! n2@12! n3@13!', 'aa???'],
  ['N0=a n1 n2 kill n1@11! n2@12 n3@13', 'aa???'],
  ['N0=a@10 n1@50 n2@60 n1@20 n2@21 n3@22 n4@70', 'aa????'],
  ['N0=a n1 n3 n2@12 n3@13 n4@14', 'a????'],
  ['N0=a n1 n3 kill n4', 'a??'],
  // A client may have dropped a birth between two connections.
  ['N0=a~ resume n1~', '?'],
  ['N0=a~ n1~ resume n2@12~ n3@13~', 'a??'],
  ['N0=a~ resume D1=x~ d2~ n3~', 'x?'],
  ['N0=a~ c0 resume c0 N0=b@5~ c0 n1@6~', 'a?bb'],
  ['N0=a D1=x~ resume d2 n3', '?a'],
  ['N0=a resume n1 resume n2 kill n3', 'aaa'],
  ['N0=a clean n1', '?'],
  ['N0=a clean kill n1', '?'],
  ['N0=a kill clean kill c0 n1', '??'],
  ['N0=a other n1 resume n1', '?a'],
  ['N0=a kill other n1', '?'],
  // Also one with QoS 1, although seq continues.
  ['bridge N0=a D1=x resume d2@60s n3@61s N0=b@62s n1@99s', '??b'],
  ['bridge N0=a kill n1@60s', '?'],
  ['bridge N0=a n1@10s n2@20s resume n2@20s! n3@60s', 'aaa?'],
  ['bridge N0=a n1@10s n2@20s kill n3@90s', 'aa?'],
  ['bridge N0=a@90s n1@91s resume n2@10s', 'a?'],
  ['bridge N0=a resume D1=x@60s d2@60s n3@60s', 'x?'],
  ['bridge N0=a- resume n1-', '?'],
  ['bridge N0=aw n1@1sw 30 resume n2@2sw n3@3sw n4@30sw', 'aaa?'],
  ['N0=a n1 resume n2* n3', 'a??'],
  ['N0=a n1 resume n2 n3+ n4', 'aa??'],
  ['N0=a D1=x resume n2& d3', '??'],
  // The usual pauses and faults of an edge node are no sign of that.
  ['N0=a n1@900s n2@900s* n3@900s+ n4@900s', 'aaaa'],
  ['N0=a kill n1@60s', 'a'],
  ['N0=a n1 resume n2@900s', 'aa'],
  ['N0=a- kill n1-', 'a'],
  ['bridge N0=a n1@10s n2@20s resume n3@31s n4@900s', 'aaaa'],
  ['bridge N0=au n1@10su n2@20su kill n3@31su n4@900su', 'aaaa'],
  ['bridge N0=aw n1@10sw 40 resume n2@20sw n3@30sw n4@40sw n5@900sw', 'aaaaa'],
  ['bridge N0=aw resume n1w 30 n2@30sw', 'aa'],
  ['N0=a~ resume D1=x@60s~ d2@900s~+ d3@900s~', 'xx'],
  // A retained birth may be the stored copy of an old one.
  ['N0=a^ n1@60s n2@61s', '??'],
  ['N0=a^ D1=x^ 10 d2@60s n3@61s', '??'],
  ['N0=a^ n1^ n2@60s', 'a?'],
  ['N0=a^ D1=x@60s d2@60s n3@60s', 'x?'],
  ['N0=a^ n1 n2 N0=a^ n1@60s', 'aa?'],
  ['N0=a^- n1-', '?'],
  ['N0=a^ D1=x^ 30 d2@30s n3@900s', 'xa'],
  ['N0=a^ n1 n2 N0=a^! n1! n2! n3', 'aaaaa'],
  // A message of another type takes a seq, has one of its own, or has none.
  ['N0=a D1=x r2 d3 r4 r5 n6', 'xa'],
  ['N0=a- r1- n2-', 'a'],
  ['N0=a r1 n1 r2 n2 r77 n3 r0# n4', 'aaaa'],
  ['N0=a r1 r1! n2 r1! n3', 'aa'],
  ['N0=a r1 kill n2', 'a'],
  ['N0=a resume r1 n2', 'a'],
  ['N0=a r2 n1 n3 n5 r4 n6', 'aa?a'],
  ['N0=a n1 N0=a r1 n2@7', 'aa'],
  ['N0=a r1 n3', '?'],
  ['N0=a r2 n3', '?'],
  ['N0=a r1% n2', '?'],
  // Messages without a seq.
  ['N0=a# D1=x# d2# n3# D4=y# d5#', 'xay'],
  ['N0=a D1=x x2# n2 d3', 'a?'],
  ['N254=a n255 n256# n257', 'aaa'],
  ['N255=a n256# n256@257', 'aa'],
  ['N0=a n1# n3', 'a?'],
  // Another client publishes while the edge node is connected.
  ['N0=a n1% n1 n9%^ n2', '?a?a'],
  ['N0=a D1=x X0% x2% d2', 'x'],
  ['N0=a D1=x E2=u D3=y% d3 e4 n5', '?ua'],
  ['N0=a N0=b@5% n1 n1@6%', '?b'],
  ['D0=x D0=y@5% d1@6%', 'y'],
  ['N0=a X0 n1', '?'],
  // Other orders.
  ['N0=a n1 n3 n2 n4', 'a?aa'],
  ['N0=a n3~ n2~ n1~ n4~', '??aa'],
  ['N0=a D1=x d3 D2=y d4 n5', '?ya'],
  ['N0=a E2=u D1=x d3 e4 n5', 'xua'],
  ['N0=a D2=y D1=x d3', '?'],
  ['N0=a n1 n3 n2 kill n4', 'a?aa'],
  // Retained and compressed messages.
  ['N0=a n1^ n2^ n3', 'aaa'],
  ['N0=a n1^ N0=b@5 n1@4^~ n1@6', 'a?b'],
  ['N0=a^ N0=b@5 N0=a^ n1@6', '?'],
  ['N0=a^ N0=b@5 N0=a^ N0=a^ n1@6 N0=b@7 n1@8', '?b'],
  ['N0=a D1=x^ D2=y D1=x^ d3 n4', '?a'],
  ['N0=a^ n1 N0=a^ n2 N0=b@5^ n1@6', 'aab'],
  ['N0=az n1z n2 kill n3z', 'aaa'],
])('%s', (steps, names) => expect(namesOf(steps)).toBe(names))

test('a birth outlasts more records than seq has numbers', () => {
  expect(namesOf(`N0=a ${range(1, 300, '~').replaceAll('n', 'r')} n301`)).toBe('a')
})

test.each([256, 300])('a birth outlasts the repetition of %i messages', { tags: ['slow'] }, (count) => {
  expect(namesOf(`N0=a ${range(1, 300)} ${range(301 - count, 300, '!')} n301`)).toBe('a'.repeat(301 + count))
})

test('a missing message is not awaited until its number returns', () => {
  expect(namesOf(`N0=a ${range(2, 258).replaceAll(/\d+/g, '$&@0')}`)).toBe('?'.repeat(257))
})

function withBridge(nodes: string[]) {
  const names = watchNames()
  const outputs = new Map<string, Outputs>()
  const settings = { ...bridgeSettings, in: [rule('spBv1.0/#')] as BridgeRule[] }
  const definition: LoadedOutput = {
    ...bufferDefinition('cloud', { filters: ['out/#'], node: nodes.length > 1 ? 'a' : undefined }),
    kind: 'bridge',
    to: '',
    when: undefined,
    batch: 500,
    fingerprint: '',
    createSink: (context) =>
      new Bridge(settings, context, (...dial) => remote.dialFrom(context.host.clock as Process)(...dial)),
  }
  const withBroker = (broker: FleetBroker, { name }: Machine): void => {
    outputs.set(name, assemblyOf(broker).outputs)
    outputs.get(name)!.configure([definition])
  }
  const world = nodes.length === 1 ? alone({ withBroker }) : new TestCluster([], { formats, withBroker })
  const remote = new SimulatedRemote(world)
  if (nodes.length > 1) for (const name of nodes) world.add(name)
  const session = () => [...remote.sessions.values()][0]
  world.until(() => (session()?.filters.size ?? 0) > 0)
  const onA = (run: () => void): void => world.machine('a').process.enter(run)
  const pause = (during = (): void => {}): void => {
    onA(() => outputs.get('a')!.hosted.get('cloud')!.pause())
    world.run(1000)
    during()
    onA(() => outputs.get('a')!.hosted.get('cloud')!.resume())
  }
  const interruptions: Record<string, () => void> = {
    pause: () => pause(),
    cut: () => session()!.connection!.close(),
    remove: () => pause(() => (settings.in = [rule('other/#')])),
    lower: () => pause(() => (settings.in = [{ ...rule('spBv1.0/#'), qos: 0 }])),
    add: () => pause(() => (settings.in = [rule('other/#'), rule('spBv1.0/#')])),
    forget: () => pause(() => remote.sessions.clear()),
    drain: () => onA(() => world.node('a').drain(1000, () => {})),
    partition: () => (world.partition(['a'], nodes.slice(1)), world.run(40_000), world.heal()),
    elsewhere: () => pause(() => (publish(world, world.client('b', 'edge'), 'D1=y@2'), world.run(100))),
    restart: () =>
      pause(() => {
        world.crash('a')
        if (nodes.length === 1) startAlone(world)
        else world.restart('a')
        world.run(5000)
      }),
  }
  return (steps: string): string => {
    for (const step of steps.split(' ')) {
      const { connection } = session()!
      if (step in interruptions) {
        interruptions[step]!()
        world.until(() => (session()?.connection ?? connection) !== connection, 120_000)
      } else if (step[0] === 'c') publish(world, world.client('a', 'host'), step)
      else connection!.send({ cmd: 'publish', messageId: 1, ...packetOf(step) })
      world.run(300)
    }
    return names()
  }
}

test.each([
  ['a', 'N0=a D1=x d2 pause d3 cut d3! n4 restart n5', 'xxxaa'],
  ['a', 'N0=a~ pause n1~', '?'],
  ['a', 'N0=a forget n1', '?'],
  ['a', 'N0=a cut n1@60s', '?'],
  ['a', 'N0=a^ n1@60s', '?'],
  ['a', 'N0=a n1@60s cut n2@120s', 'aa'],
  ['abc', 'N0=a drain n1@60s', '?'],
  ['abc', 'N0=a n1@60s drain n2@120s', 'aa'],
  ['a', 'N0=a add n1 remove add n2', 'a?'],
  ['a', 'N0=a lower n1~', '?'],
  ['abc', 'N0=a add n1 remove add n2', 'a?'],
  ['abc', 'N0=a D1=x d2 pause pause d3 cut d3! n4', 'xxxa'],
  ['abc', 'N0=a D1=x d2 partition d3', 'xx'],
  ['abc', 'N0=a D1=x d2 drain d2! d3 n4', 'xxxa'],
  ['abc', 'N0=a c0 n1', 'aa'],
  ['abc', 'N0=a D1=x drain d3', '?'],
  ['abc', 'N0=a~ drain n1~', '?'],
  ['abc', 'N0=a forget n1', '?'],
  ['abc', 'N0=a D1=x elsewhere d2', '?'],
  ['abc', 'N0=a restart n1', '?'],
])('behind a bridge of the nodes %s: %s', { tags: ['slow'] }, (nodes, steps, names) => {
  expect(withBridge(nodes.split(''))(steps)).toBe(names)
})

// a, b: the client connects to this node. A, B: with a clean start.
test.each([
  ['N0=a D1=x d2 a d2! d3 a n4', 'xxxa'],
  ['N0=a leave c0 a n1', '?a'],
  ['N0=a~ a n1~', '?'],
  ['N0=a A n1', '?'],
  ['N0=a D1=x b D1=y@2 a d2@3', '?'],
  ['N0=a D1=x partition B D1=y@2 a d2@3', '?'],
  ['N0=a D1=x partition B D1=y@2 leave heal a d2@3', '?'],
])('a persistent session in a cluster: %s', (steps, expected) => {
  const names = watchNames()
  const world = new TestCluster(['a', 'b'], { formats })
  const connect = (node: string, clean = false) => world.client(node, 'edge', { clean, expirySeconds: 1000 })
  let client = connect('a')
  world.run(5000)
  for (const step of steps.split(' '))
    if (step === 'a' || step === 'b') client = connect(step)
    else if (step === 'A' || step === 'B') client = connect(step.toLowerCase(), true)
    else if (step === 'leave') client.disconnect()
    else if (step === 'partition' || step === 'heal') {
      if (step === 'heal') world.heal()
      else world.partition(['a'], ['b'])
      world.run(40_000)
    } else publish(world, step === 'c0' ? world.client('a', 'host') : client, step)
  expect(names()).toBe(expected)
})
