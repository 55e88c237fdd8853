import { expect, test } from 'vitest'
import { Alarms } from '../../../src/admin/alarms/alarms.ts'
import { actions } from '../../../src/clients/access/rules/rules.ts'
import { leaseMs } from '../../../src/store/replica/replicator.ts'
import { assemblyOf, redefine, parseConfig } from '../../cluster/support/node.ts'
import type { FleetBroker } from '../../../src/fleet/fleet-broker.ts'
import { SimulatedOutputs } from '../outputs.ts'
import { Deployment } from './deployment.ts'

const password = `$6$${Buffer.alloc(12).toString('base64')}$${Buffer.alloc(64).toString('base64')}`
const usersFile = (lamp: string): string => `users:\n  app: { password: '${password}' }\n${lamp}`
const files = {
  '/users.yaml': usersFile(`  lamp: { password: '${password}', groups: [lamps] }\n`),
  '/no-group.yaml': usersFile(`  lamp: { password: '${password}' }\n`),
  '/disabled.yaml': usersFile(`  lamp: { password: '${password}', groups: [lamps], disabled: true }\n`),
  '/no-lamp.yaml': usersFile(''),
  '/passwd': `spare:${password}\n`,
}
const allow = (who: object) => ({ effect: 'allow', who, actions, topics: ['#'] })
const [forApp, forLamps] = [allow({ users: ['app'] }), allow({ groups: ['lamps'] })]
const common = {
  replica: 'postgres://godwit@127.0.0.1:1/godwit',
  auth: { users: '/users.yaml' },
  permissions: [forApp, forLamps],
}
const lampOptions = { username: 'lamp', clean: false, expirySeconds: 1000 }
const texts = ['1', '2', '3']
/** A stand-in that may drain has done so after this time. */
const drainedMs = 16_000

/** Node c has the settings `own`, and the nodes a and b have `others`. */
function start(own: object, others: object) {
  const [ofC, ofOthers] = [parseConfig({ ...common, ...own }, files), parseConfig({ ...common, ...others }, files)]
  const outputs = new SimulatedOutputs([])
  const standIns: FleetBroker[] = []
  const site = new Deployment(['a', 'b', 'c'], {
    configOf: (node) => (node === 'c' ? ofC : ofOthers),
    loadOutputs: (config, machine) => outputs.load(config.outputs ?? [], machine),
    withStandIn: (broker) => void standIns.push(broker),
  })
  site.devices.length = 0
  site.begin().run(4000)
  const app = site.client('b', 'app', { username: 'app' })
  const fail = (): void => {
    site.crash('c')
    site.run(drainedMs)
    expect(standIns).toHaveLength(1)
  }
  const recover = (): void => {
    site.boot('c')
    site.run(8000)
  }
  return { site, app, outputs, standIns, fail, recover, ofC }
}

function alarmsOf(broker: FleetBroker): Alarms {
  const { outputs } = assemblyOf(broker)
  const certificates = () => ({ listeners: { expiries: [], renewalFaults: [], lostChains: [] }, cluster: [] })
  const { log } = broker.parts.host
  return new Alarms({
    name: 'a',
    broker,
    outputs,
    log,
    certificates,
    store: undefined,
    replica: undefined,
    cluster: undefined,
  })
}

const ownListener = { url: 'tcp://127.0.0.1:1884', name: 'own', auth: { mosquitto: { password_file: '/passwd' } } }
const twoLogIns = { listeners: [{ url: 'tcp://127.0.0.1:1883' }, ownListener] }

test.for([
  ['lacks a rule', {}, { permissions: [forApp] }, []],
  ['lacks the user', {}, { auth: { users: '/no-lamp.yaml' } }, []],
  ['lacks the group', {}, { auth: { users: '/no-group.yaml' } }, []],
  ['has disabled the user', {}, { auth: { users: '/disabled.yaml' } }, []],
  ['has a further rule', {}, { permissions: [forApp, forLamps, allow({ users: ['new'] })] }, ['job', 'will']],
  ['has a lower limit', {}, { limits: { queueMessages: 1 } }, ['job', 'will']],
  ['also has a listener with its own log-in', twoLogIns, twoLogIns, ['job', 'will']],
] as const)('messages, jobs and wills survive a stand-in whose host %s', ([, own, others, meanwhile]) => {
  const { site, app, fail, recover } = start(own, others)
  const lamp = site.client('c', 'lamp', { ...lampOptions, will: { topic: 'up', payload: 'will' } })
  site.subscribe(app, 'up')
  site.subscribe(lamp, 'down')
  site.publish(lamp, '$delayed/5/up', ['job'])
  fail()
  site.publish(app, 'down', texts)
  expect(app.texts.toSorted()).toEqual(meanwhile)
  recover()
  const returned = site.client('c', 'lamp', lampOptions)
  site.run(1000)
  expect(returned.texts).toEqual(texts)
  expect(app.texts.toSorted()).toEqual(['job', 'will'])
})

test.for([true, false])('a kept will does not keep its client from connecting with clean start %s', (clean) => {
  const { site, fail } = start({}, { permissions: [forApp] })
  site.client('c', 'lamp', { ...lampOptions, will: { topic: 'up', payload: 'will' } })
  fail()
  const returned = site.dial('b', 'lamp', { ...lampOptions, clean })
  site.run(1000)
  expect(returned.state).toBe('connected')
})

test('the alarm for a message that a stand-in has dropped outlives the stand-in', () => {
  const limited = { limits: { queueMessages: 1 }, deadLetters: { filters: [] } }
  const { site, app, standIns } = start(limited, limited)
  site.subscribe(site.client('c', 'lamp', lampOptions), 'down')
  site.crash('c')
  site.run(4000)
  const [ofHost, ofStandIn] = [alarmsOf(site.machine('a').broker), alarmsOf(standIns[0]!)]
  const dropped = () => ofHost.read().flatMap(({ alarm, text }) => (alarm === 'dropped' ? text : []))
  ofHost.inheritFrom(ofStandIn, 'c')
  site.publish(app, 'down', texts)
  expect(dropped()).toEqual([])
  ofStandIn.stop()
  expect(dropped()).toEqual([
    '2 acknowledged messages dropped for client lamp (queue-full), in the stand-in for node c',
  ])
})

test.for(['a', 'c'])('a client on node %s gets no kept message that the rules deny', (node) => {
  const permissions = [forApp, forLamps, { ...forLamps, effect: 'deny', topics: ['down/secret'] }]
  const others = { permissions: [...permissions, allow({ users: ['new'] })] }
  const { site, app, fail, recover } = start({ permissions }, others)
  site.subscribe(site.client('c', 'lamp', lampOptions), 'down/#')
  fail()
  site.publish(app, 'down/secret', ['secret'])
  site.publish(app, 'down/open', ['open'])
  if (node === 'c') recover()
  const returned = site.client(node, 'lamp', lampOptions)
  site.run(1000)
  expect(returned.texts).toEqual(['open'])
})

test.for([{ maxMessages: 1 }, { filter: 'other' }])('a stream keeps its definition if the host has %o', (change) => {
  const stream = { filter: 'down', node: 'c' }
  const { site, app, fail, recover } = start({ streams: { s: stream } }, { streams: { s: { ...stream, ...change } } })
  fail()
  site.publish(app, 'down', texts)
  recover()
  expect(site.machine('c').broker.destinations.hosted.get('$stream/s')!.destination.messages).toBe(3)
})

test('an output that only the failed node has gets all messages after its return', () => {
  const own = { outputs: { out: { filter: 'down', to: 'http://127.0.0.1:1/' } } }
  const { site, app, outputs, fail, recover } = start(own, {})
  fail()
  site.publish(app, 'down', texts)
  recover()
  expect(outputs.table('out').rows).toHaveLength(3)
})

test('a stand-in moves its data when a reload has made the rules equal', () => {
  const { site, standIns, fail, ofC } = start({}, { permissions: [forApp] })
  site.client('c', 'lamp', lampOptions)
  fail()
  expect(standIns[0]!.sessions.size).toBe(1)
  for (const broker of [...site.ready.map((one) => one.broker), ...standIns]) redefine(broker, ofC)
  site.run(3000)
  expect(standIns[0]!.sessions.size).toBe(0)
})

test('while settings differ, a stopped node is taken over only after its lease', () => {
  const { site, standIns } = start({}, { limits: { queueMessages: 1 } })
  site.machine('c').stop()
  site.run(leaseMs.stopped - 2000)
  expect(standIns).toHaveLength(0)
  site.run(6000)
  expect(standIns).toHaveLength(1)
})
