import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { connectAsync } from 'mqtt'
import { expect, test, vi } from 'vitest'
import { parse } from 'yaml'
import { ClockAlarms } from '../../../src/admin/alarms/clocks.ts'
import { displacementAlarm } from '../../../src/admin/alarms/displacements.ts'
import { NodeAlarms } from '../../../src/admin/alarms/node.ts'
import { SlowReplicaAlarm } from '../../../src/admin/alarms/slow-replica.ts'
import { TakeoverRoomAlarm } from '../../../src/admin/alarms/takeover-room.ts'
import type { ReplicaControl } from '../../../src/admin/routes/replica.ts'
import { type AlarmKind, alarmKinds, alarmsOf, kindNames } from '../../../src/admin/api/alarm-kinds.ts'
import type { AlarmNames, BrokerStatus } from '../../../src/admin/api/status.ts'
import { AdminClient } from '../../../src/cli/support/admin/client.ts'
import { nodeFindings } from '../../../src/cli/commands/doctor/checks.ts'
import { ClusterNode } from '../../../src/cluster/cluster.ts'
import { LostSubscribers } from '../../../src/cluster/forwarding/lost-subscribers.ts'
import type { Config } from '../../../src/node/config/config.ts'
import { godwit } from '../../cli/godwit.ts'
import { publish } from '../../cli/destinations.ts'
import { parseConfig } from '../../cluster/support/node.ts'
import { passwordLine } from '../../node/kit.ts'
import { AuthFiles } from '../../support/auth.ts'
import { datedCertificate, listenerTls } from '../../support/certificates.ts'
import { samplesOf, scrape } from '../../support/metrics.ts'
import { freePort, root } from '../../support/program.ts'
import { RawClient } from '../../support/raw.ts'
import { liveEvents, openLink } from '../dashboard/kit.ts'
import { type AdminNode, adminNode } from '../node.ts'
import { nodeWithTransaction } from '../open-transaction.ts'
import { ScriptedSink, scriptedOutput } from '../outputs/kit.ts'
import { alarmsAt, offline, patient, destinations, subscribed, useClock, useCluster } from './kit.ts'

interface Raised {
  readonly node: AdminNode
  readonly names?: AlarmNames
  readonly isOnBothNodes?: true
  /** Removes the cause, or lets enough time pass. */
  readonly end: () => unknown
}
type Cause = (pass: (seconds: number) => void) => Promise<Raised>

/** For states that need a full disk or a machine under load. */
function pretending(pretend: (parts: AdminNode['broker']['node']['broker']['parts']) => unknown): Cause {
  return async () => {
    const node = await adminNode()
    pretend(node.broker.node.broker.parts)
    return { node, end: () => vi.restoreAllMocks() }
  }
}

/** `test/system/postgres` tests with a database that a replica gets into these states. */
function withReplica(state: string, standIns: readonly string[]): Cause {
  return async () => {
    const node = await adminNode()
    const replica = { replicator: { stats: { state }, refuses: true }, standIns } as ReplicaControl
    const alarms = new NodeAlarms(node.broker.node.broker.parts, replica)
    const found = [0, 30_000].map((nowMs) => [...alarms.problems(nowMs, [])]).at(-1)!
    vi.spyOn(NodeAlarms.prototype, 'problems').mockImplementation(function* () {
      yield* found
    })
    return { node, ...(standIns[0] && { names: { node: standIns[0] } }), end: () => vi.restoreAllMocks() }
  }
}

/** An output of 2,000 bytes, whose destination fails until the end. */
function withOutput(fault: Partial<ScriptedSink>, payloadBytes = 1, seconds = 0): Cause {
  return async (pass) => {
    const sink = Object.assign(new ScriptedSink(), fault)
    const node = await adminNode({ config: { outputs: [scriptedOutput(sink, { maxBytes: 2000 })] } })
    await expect.poll(() => node.ask('GET', '/v1/outputs/readings'), patient).toMatchObject({ state: 'running' })
    await publish(node.broker, 'plant/1', 'x'.repeat(payloadBytes))
    if (fault.result)
      await expect.poll(() => node.ask('GET', '/v1/outputs/readings'), patient).toHaveProperty('lastError')
    pass(seconds)
    const end = () => (Object.assign(sink, new ScriptedSink()), node.ask('POST', '/v1/outputs/readings/resume'))
    return { node, names: { output: 'readings' }, end }
  }
}
const failing = { result: { type: 'retry', why: 'status 503' } } as const

/** Two nodes, of which the second has other settings until a reload. */
function withDifference(config: Partial<Config>, usual: Partial<Config>): Cause {
  return async () => {
    const start = await useCluster()
    const node = await start('node-a')
    const other = await start('node-b', config)
    return { node, names: { node: 'node-b' }, isOnBothNodes: true, end: () => other.broker.reload(undefined, usual) }
  }
}

/** A TLS listener whose certificate ends after these days, until a reload. */
function withCertificate(days: number): Cause {
  return async () => {
    const endingIn = async (left: number) => listenerTls(await datedCertificate('broker', -100, left))
    const node = await adminNode({ tls: await endingIn(days) })
    return { node, names: { file: 'in memory' }, end: async () => node.broker.reload(await endingIn(90)) }
  }
}

const { devices: meterSettings } = parseConfig({
  devices: {
    attributes: { interval: { filter: 'status/+', value: 'payload.interval' } },
    desired: {
      config: { attributes: ['interval'], topic: 'config/%c', payload: "{'interval': int(desired.interval)}" },
    },
  },
})

const causes: Record<AlarmKind, Cause> = {
  certificate: withCertificate(2),
  'certificate-expired': withCertificate(-1),
  'node-open': withDifference(
    { permissions: [{ effect: 'allow', who: { everybody: true }, actions: ['publish'], topics: ['a'] }] },
    { permissions: undefined },
  ),
  async 'devices-silent'(pass) {
    const files = new AuthFiles()
    const meters = ['m1', 'm2', 'm3']
    await files.users(Object.fromEntries(meters.map((name) => [name, { password: 'x', groups: ['meters'] }])))
    const { auth, devices } = files.config('auth: { users: users.yaml }\ndevices: { silentAfter: 2s }')
    const node = await adminNode({ config: { auth, devices } })
    for (const name of meters) {
      const client = await RawClient.connect(node.broker, 5, {
        clientId: name,
        username: name,
        password: Buffer.from('x'),
      })
      await client.disconnect()
    }
    return { node, names: { group: 'meters' }, end: () => pass(7200) }
  },
  async 'device-certificates'(pass) {
    const authority = await datedCertificate('authority', -400, 400)
    const node = await adminNode({ tls: listenerTls(authority, true) })
    const visit = async (daysLeft: number) => {
      const pair = await datedCertificate('lamp', -300, daysLeft, authority)
      await (await connectAsync(node.broker.wss, { clientId: 'lamp', ...pair, rejectUnauthorized: false })).endAsync()
      await node.ask('GET', '/v1/devices')
      pass(20)
    }
    await visit(10)
    return { node, end: () => visit(300) }
  },
  async 'transaction-open'(pass) {
    const node = await nodeWithTransaction('copy')
    pass(31)
    const end = () => node.ask('POST', '/v1/kafka/transactions/abort', { id: 'copy' })
    return { node, names: { transaction: 'copy', source: '$stream/s' }, end }
  },
  async 'command-stopped'() {
    const node = await adminNode()
    const connect = (clientId: string) => RawClient.connect(node.broker, 5, { clientId })
    const [pump] = [await connect('pump'), await connect('deaf')]
    await pump.subscribe('set', 1)
    await node.ask('POST', '/v1/commands', {
      to: { all: true },
      topic: 'set',
      payload: '',
      answer: true,
      stopAfterFailures: 1,
    })
    pump.send({ cmd: 'puback', messageId: (await pump.expect('publish')).messageId!, reasonCode: 0x80 })
    const { id } = node.broker.node.broker.commands.latest(1)[0]!
    return { node, names: { command: id }, end: () => godwit(['commands', 'cancel', id, '--data', node.data]) }
  },
  async 'command-stalled'(pass) {
    const node = await adminNode()
    for (const clientId of ['pump', 'fan'])
      await (await RawClient.connect(node.broker, 5, { clientId })).subscribe('set', 0)
    const request = { to: { all: true }, topic: 'set', payload: '', answer: true, stopAfterFailures: 1 }
    await node.ask('POST', '/v1/commands', request)
    const { commands } = node.broker.node.broker
    const command = commands.latest(1)[0]!
    await expect.poll(() => commands.countsOf(command).states.sent, patient).toBe(1)
    pass(31)
    const { id } = command
    return { node, names: { command: id }, end: () => godwit(['commands', 'cancel', id, '--data', node.data]) }
  },
  async 'desired-paused'() {
    const node = await adminNode({ config: { devices: meterSettings } })
    await node.ask('POST', '/v1/desired', { to: { all: true }, values: { interval: 300 } })
    node.broker.node.broker.desired.pauseAfterRestore()
    return { node, end: () => godwit(['desired', 'resume', '--data', node.data]) }
  },
  async 'desired-stopped'(pass) {
    const node = await adminNode({ config: { devices: meterSettings } })
    const meter = await RawClient.connect(node.broker, 5, { clientId: 'meter' })
    await meter.subscribe('config/meter', 0)
    const stages = { stopAfterFailures: 1, answerWithin: 5 }
    await node.ask('POST', '/v1/desired', { to: { all: true }, values: { interval: 300 }, ...stages })
    await meter.expect('publish')
    pass(6)
    const [change] = node.broker.node.broker.desired.values.rollouts.keys()
    return { node, names: { change }, end: () => godwit(['desired', 'resume', change!, '--data', node.data]) }
  },
  async 'log-in-database'() {
    const files = new AuthFiles()
    const url = `postgres://mqtt@127.0.0.1:${await freePort()}/plant`
    const node = await adminNode({ config: { auth: files.auth(`auth: { sql: { url: '${url}', query: select $1 } }`) } })
    return { node, end: () => node.broker.reload(undefined, { auth: files.auth('auth: { stored: true }') }) }
  },
  async 'hook-faulty'(pass) {
    const node = await adminNode({ hooks: { authorizeSubscribe: () => undefined } })
    const client = await RawClient.connect(node.broker, 5)
    await client.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: 't', qos: 0 }] }).expect('suback')
    return { node, end: () => pass(301) }
  },
  async 'users-missing'() {
    const files = new AuthFiles()
    const withUsers = (...names: string[]) => {
      files.write('passwd', names.map((name) => passwordLine(name, 'x')).join(''))
      return { auth: files.auth('auth: { mosquitto: { password_file: passwd } }') }
    }
    const node = await adminNode({ config: withUsers('ann', 'lamp') })
    await node.broker.reload(undefined, withUsers('ann'))
    const end = () => node.broker.reload(undefined, withUsers('ann', 'lamp'))
    return { node, names: { file: join(files.folder, 'passwd') }, end }
  },
  'settings-differ': withDifference({ overflow: 'reject' }, { overflow: 'drop-newest' }),
  // The nodes of one process share their clock. `clocks.test.ts` tests with several.
  'clocks-differ': pretending(() =>
    vi.spyOn(ClockAlarms.prototype, 'problems').mockImplementation(function* () {
      yield { alarm: 'clocks-differ', text: 'the clock of node b is 9 s behind', remedy: 'synchronise the clocks' }
    }),
  ),
  disk: pretending(({ store }) => vi.spyOn(store, 'full', 'get').mockReturnValue(true)),
  memory: pretending(({ memory }) => vi.spyOn(memory, 'step', 'get').mockReturnValue(1)),
  'slow-clients': pretending(({ sessions }) => vi.spyOn(sessions.backpressure, 'full', 'get').mockReturnValue(2)),
  'output-blocked': withOutput({ result: { type: 'blocked', why: 'status 401' } }),
  'output-failing': withOutput(failing, 1, 60),
  'output-impaired': withOutput({ warning: 'a subscription was refused' }),
  async 'output-degraded'() {
    const node = await adminNode({ config: { durability: 'fsync', outputs: [scriptedOutput(new ScriptedSink())] } })
    await publish(node.broker, 'plant/1', 'nothing', 'nothing', 'nothing')
    return { node, names: { output: 'readings' }, end: () => publish(node.broker, 'plant/1', '1', '2', '3') }
  },
  'output-filling': withOutput(failing, 850),
  'output-full': withOutput(failing, 2000),
  async 'output-removed'(pass) {
    const raised = await withOutput(failing)(pass)
    await raised.node.broker.reload(undefined, { outputs: [] })
    return { ...raised, end: () => raised.node.ask('DELETE', '/v1/outputs/readings') }
  },
  replica: withReplica('unreachable', []),
  'replica-slow': pretending(() =>
    vi.spyOn(SlowReplicaAlarm.prototype, 'problems').mockImplementation(function* () {
      yield { alarm: 'replica-slow', text: 'the database takes 900 ms for a commit', remedy: 'check the database' }
    }),
  ),
  // `test/sim/replica/space.test.ts` tests its cause.
  'no-failover': pretending(() =>
    vi.spyOn(TakeoverRoomAlarm.prototype, 'problems').mockImplementation(function* () {
      yield { alarm: 'no-failover', text: 'node b lacks 90 MiB of memory', remedy: 'give the nodes more memory' }
    }),
  ),
  // `test/system/postgres/displacement.test.ts` tests its cause.
  async 'node-displaced'() {
    const node = await adminNode()
    const [displaced, by] = [
      { holder: '1', address: 'one:7883' },
      { holder: '2', address: 'two:7883' },
    ]
    vi.spyOn(NodeAlarms.prototype, 'problems').mockImplementation(function* () {
      yield displacementAlarm({ node: 'node-b', displaced, by })
    })
    return { node, names: { node: 'node-b' }, end: () => vi.restoreAllMocks() }
  },
  'stand-in': withReplica('replicating', ['node-b']),
  async 'sessions-lost'() {
    const start = await useCluster()
    const node = await start('node-a')
    const waits = [{ node: 'node-b', sessions: 2, messages: 5, leftMs: 3_600_000 }]
    vi.spyOn(LostSubscribers.prototype, 'waits').mockReturnValue(waits)
    return { node, names: { node: 'node-b' }, end: () => vi.restoreAllMocks() }
  },
  async 'node-down'(pass) {
    const start = await useCluster()
    const node = await start('node-a')
    const other = await start('node-b')
    const state = async () => JSON.stringify(await node.ask('GET', '/v1/cluster'))
    await expect.poll(state, patient).toContain('"alive"')
    await other.broker.node.close()
    await expect.poll(() => node.ask('GET', '/v1/status'), patient).toMatchObject({ nodes: [{ unlinked: ['node-b'] }] })
    expect(await godwit(['check', 'alarms', '--data', node.data])).toMatchObject({ code: 0 })
    await vi.waitFor(async () => {
      pass(0.5)
      expect(await state()).toContain('"dead"')
    }, patient)
    pass(10)
    const end = () => godwit(['cluster', 'evict', 'node-b', '--yes', '--data', node.data])
    return { node, names: { node: 'node-b' }, end }
  },
  // `nodes.test.ts` tests its cause.
  async 'drain-failed'() {
    const node = await (await useCluster())('node-a')
    const failure = { done: false, moved: 0, remaining: 1, waiting: [] }
    vi.spyOn(ClusterNode.prototype, 'failedDrain', 'get').mockReturnValue(failure)
    return { node, end: () => vi.restoreAllMocks() }
  },
  async 'no-node'(pass) {
    const node = await (await useCluster())('node-a', destinations({ '$queue/jobs': { node: 'node-z' } }))
    expect(await alarmsAt(node.broker)).toEqual([])
    pass(10)
    const end = () => node.broker.reload(undefined, destinations({ '$queue/jobs': { node: 'node-a' } }))
    return { node, names: { source: '$queue/jobs', node: 'node-z' }, end }
  },
  async dropped(pass) {
    const node = await adminNode({ limits: { queueMessages: 1 } })
    await offline(node.broker, 'lamp-7', 'a')
    await publish(node.broker, 'a', '1', '2')
    return { node, names: { client: 'lamp-7' }, end: () => pass(300) }
  },
  async overtaken(pass) {
    const node = await adminNode({ config: destinations({ '$stream/log': { maxMessages: 2 } }) })
    await offline(node.broker, 'reader', '$share/billing/$stream/log')
    await publish(node.broker, '$stream/log', '1', '2', '3')
    return { node, names: { group: 'billing', source: '$stream/log' }, end: () => pass(300) }
  },
  async 'dead-letters'(pass) {
    const node = await adminNode({ config: { deadLetters: { filters: ['#'], messages: 10, seconds: 3600 } } })
    await subscribed(node.broker, 'lamp-7', 'a', { properties: { maximumPacketSize: 200 } })
    await publish(node.broker, 'a', 'x'.repeat(300))
    return { node, names: { client: 'lamp-7' }, end: () => pass(300) }
  },
  async 'owner-offline'(pass) {
    const node = await adminNode({ config: { sharedSubscriptions: { strategy: 'hash-topic', groups: new Map() } } })
    await offline(node.broker, 'worker-1', '$share/ingest/readings')
    await offline(node.broker, 'idle', '$share/ingest/other')
    await publish(node.broker, 'readings', '1')
    pass(62)
    const end = () => RawClient.connect(node.broker, 5, { clientId: 'worker-1', clean: false })
    return { node, names: { client: 'worker-1', group: 'ingest' }, end }
  },
  async stalled(pass) {
    const node = await adminNode({ config: destinations({ '$queue/jobs': { retrySeconds: 60 } }) })
    const worker = await subscribed(node.broker, 'worker-1', '$queue/jobs')
    await publish(node.broker, '$queue/jobs', '1')
    const { messageId } = await worker.expect('publish')
    pass(31)
    const end = () => worker.send({ cmd: 'puback', messageId: messageId! })
    return { node, names: { client: 'worker-1', source: '$queue/jobs' }, end }
  },
  async 'disk-filling'() {
    const node = await adminNode({
      config: { durability: 'fsync', ...destinations({ '$stream/log': {}, '$queue/a': {} }) },
    })
    const disk = node.broker.node.broker.sessions.quotas.all.find(({ key }) => key === 'limits.sourceDiskPercent')!
    vi.spyOn(disk, 'limit', 'get').mockReturnValue(2000)
    await publish(node.broker, '$stream/log', 'x'.repeat(500))
    const end = () => godwit(['streams', 'trim', 'log', '--before', 'latest', '--yes', '--data', node.data])
    return { node, names: { source: '$stream/log' }, end }
  },
  async limit() {
    const node = await adminNode({ limits: { clientQueues: 4 } })
    for (const name of 'abc') await offline(node.broker, name, `$queue/${name}/t/#`)
    return { node, names: { owner: 'anonymous clients' }, end: () => node.ask('DELETE', '/v1/queues/a') }
  },
  async 'takeover-loop'(pass) {
    const node = await adminNode()
    for (let times = 0; times < 4; times++) await RawClient.connect(node.broker, 5, { clientId: 'twin-1' })
    return { node, names: { client: 'twin-1' }, end: () => pass(61) }
  },
}

const { groups } = parse(readFileSync(join(root, 'deploy/prometheus/alerts.yaml'), 'utf8')) as {
  groups: { rules: { expr: string; labels: { severity: string } }[] }[]
}
const rules = groups.flatMap((group) => group.rules)

test.each(kindNames)(
  '%s: all tools show the alarm, the log has its begin and its end',
  { tags: ['full'] },
  async (kind) => {
    const { node, names, end, isOnBothNodes } = await causes[kind](useClock())
    const { broker, data } = node
    const run = (...args: string[]) => godwit([...args, '--data', data], { terminal: args.length === 1 })
    const kinds = async () => (await alarmsAt(broker)).map(({ alarm }) => alarm)
    await expect.poll(kinds, patient).toEqual([kind])
    const [alarm] = (JSON.parse((await run('status', '--json')).out) as BrokerStatus).nodes[0]!.alarms
    const { text, remedy = '' } = alarm!
    const { severity } = alarmKinds[kind]
    expect([alarm!.names, alarm!.severity, remedy === '']).toEqual([names, severity, false])
    const isCritical = severity === 'critical'
    // These two commands take a name that the alarm does not have.
    expect(remedy.replace(/users (check|passwd) NAME/, '')).not.toMatch(/godwit [a-z -]+ (ID|NAME|NODE)\b/)

    // A terminal wraps long lines.
    expect((await run('status')).out.replace(/\s+/g, ' ')).toContain(`: ${text} what to do: ${remedy} `)

    const check = await run('check', 'alarms')
    expect([check.code, check.out]).toEqual([isCritical ? 2 : 1, expect.stringContaining(`: ${text}; ${remedy}\n`)])
    expect((await run('check', 'alarms', '--ignore', kind)).code).toBe(0)

    // The whole command takes a second, as it measures the disk.
    const findings = await nodeFindings(await AdminClient.of({ data }, {}))
    const ofAlarms = findings.filter(({ subject }) => subject.startsWith('alarm'))
    const finding = { level: isCritical ? 'error' : 'warning', subject: `alarm ${kind}`, advice: remedy }
    const ofBothNodes = [{ ...finding, message: `on node node-a: ${text}` }, finding]
    expect(ofAlarms).toMatchObject(isOnBothNodes ? ofBothNodes : [{ ...finding, message: text }])
    const inBundle = ofAlarms[0]!.redacted!
    for (const name of Object.values(names ?? {}))
      expect([text, inBundle].map((one) => one.includes(name!))).toEqual([true, false])

    const { url, cookie } = await openLink(broker.node.dashboardLink()!)
    for await (const nodes of liveEvents(url, cookie)) {
      expect(alarmsOf({ nodes: nodes.map((one) => ({ ...one, node: '' })) })).toMatchObject([
        alarm,
        ...(isOnBothNodes ? [{ alarm: kind }] : []),
      ])
      break
    }

    const series = `godwit_alarms{kind="${kind}"}`
    const samples = [...samplesOf(await scrape(broker, data))]
    expect(samples.filter(([name, value]) => name.startsWith('godwit_alarms') && value > 0)).toEqual([[series, 1]])
    expect(rules.filter(({ expr }) => expr === `${series} > 0`)).toMatchObject([{ labels: { severity } }])
    expect(readFileSync(join(root, 'docs/reference/alarms.md'), 'utf8')).toMatch(
      new RegExp(`\\| \`${kind}\` +\\| ${severity} `),
    )

    await end()
    await expect.poll(kinds, patient).toEqual([])
    expect(broker.alarmLog.filter(({ fields }) => fields['alarm'] === kind)).toMatchObject([
      { level: 'warn', message: 'alarm raised', fields: { ...names, remedy } },
      { level: 'info', message: 'alarm cleared', fields: { ...names } },
    ])
  },
)

test('doctor fails for a critical alarm, and its bundle has the alarm without the name', async () => {
  const { data } = (await causes.dropped(useClock())).node
  const bundle = join(data, 'bundle.json')
  const { code, out } = await godwit(['doctor', '--bundle', bundle, '--data', data])
  expect([code, out]).toEqual([1, expect.stringMatching(/^error\talarm dropped\t.*client lamp-7/m)])
  expect(readFileSync(bundle, 'utf8')).toContain('acknowledged messages were dropped (queue-full)')
  expect(readFileSync(bundle, 'utf8')).not.toContain('lamp-7')
})

test('alarms of older and newer releases, and a node that does not answer', () => {
  const alarms = [
    { alarm: 'new-kind', text: '' },
    { alarm: 'disk', text: '' },
    { alarm: 'node-down', text: '', names: { node: 'b' } },
  ]
  const listed = alarmsOf({ nodes: [{ node: 'a', alarms, unlinked: ['d'] }], unreachable: ['b', 'c', 'd'] })
  expect(listed.map(({ node, alarm, severity }) => `${node} ${alarm} ${severity}`)).toEqual([
    'a disk critical',
    'a node-down critical',
    'c node-down critical',
    'a new-kind warning',
  ])
})
