import { expect, test } from 'vitest'
import { Reason } from '../../src/base/message/reason.ts'
import type { Identity } from '../../src/clients/access/identity.ts'
import type { Chain, LogIn } from '../../src/clients/access/login/chain.ts'
import { compileRules, type Rule } from '../../src/clients/access/rules/rules.ts'
import { type ClientInfo, Denied, type Hooks } from '../../src/clients/connections/hooks.ts'
import { TestCluster, type TestClusterOptions } from '../cluster/support/test-cluster.ts'

// A will and a delayed message are checked again when they are published, which may be after a restart.

const will = { topic: 'door/ann', payload: 'will' }

/** What reaches a subscriber when the node of `ann` crashes and restarts. */
function afterCrash(options: TestClusterOptions, whileDown: () => void = () => {}): () => string[] {
  const site = new TestCluster(['a', 'b'], { joinsAll: true, ...options })
  const watcher = site.client('a', 'watcher', { username: 'app' })
  site.subscribe(watcher, 'door/#')
  site.publish(site.client('b', 'c', { username: 'ann', will }), '$delayed/5/door/ann', ['delayed'])
  site.crash('b')
  whileDown()
  site.restart('b')
  return () => (site.run(60_000), watcher.texts.toSorted())
}

type Stateful = ClientInfo & { claims?: { write: boolean } }
type Answer = (client: Stateful) => ReturnType<NonNullable<Hooks['authorizePublish']>>

const throwing = (error: Error) => (): never => {
  throw error
}

test.each<[what: string, Answer, published: string[], afterRecovery: string[]]>([
  ['lacks its state', (client) => client.claims?.write, ['delayed', 'will'], ['delayed', 'will']],
  ['fails without its state', (client) => client.claims!.write, ['delayed', 'will'], ['delayed', 'will']],
  ['returns false', () => false, [], []],
  ['throws Denied', throwing(new Denied()), [], []],
  ['times out', () => new Promise(() => {}), ['will'], ['delayed', 'will']],
  ['reports an outage', throwing(new Denied(Reason.serverUnavailable)), ['will'], ['delayed', 'will']],
  ['throws another error', throwing(new Error('no database')), ['will'], ['delayed', 'will']],
])('after a restart, a hook that %s', (_, later, published, afterRecovery) => {
  let answer: Answer = (client) => client.claims!.write
  const hooks: Hooks = {
    authenticate: (client: Stateful) => Boolean((client.claims = { write: true })),
    authorizePublish: (client) => answer(client),
  }
  const texts = afterCrash({ hooks }, () => (answer = later))
  expect(texts()).toEqual(published)
  answer = () => true
  expect(texts()).toEqual(afterRecovery)
})

const allow = (who: Rule['who'], topic: string): Rule => ({
  effect: 'allow',
  who,
  actions: ['publish', 'will', 'subscribe', 'receive'],
  topics: [topic],
})
const forStaff = allow({ groups: ['staff'] }, 'door/%u')

test.each<[what: string, Omit<Identity, 'user'>, before: Rule[], after: Rule[], isPublished: boolean]>([
  ['rules from a database', { source: 'sql', permissions: [allow({ everybody: true }, 'door/%u')] }, [], [], true],
  ['a group from a token', { source: 'jwt', groups: ['staff'] }, [forStaff], [forStaff], true],
  ['a rule for its name', { source: 'http' }, [allow({ users: ['ann'] }, '#')], [allow({ users: ['ann'] }, '#')], true],
  ['a group that has lost its rule', { source: 'jwt', groups: ['staff'] }, [forStaff], [], false],
  [
    'a group that is now denied',
    { source: 'sql', groups: ['staff'] },
    [forStaff],
    [forStaff, { ...forStaff, effect: 'deny' }],
    false,
  ],
])('after a crash, the will of a user with %s', (_, identity, before, after, isPublished) => {
  let rules = before
  const chain = {
    authenticate: ({ username: user }: { username: string }): LogIn => ({ identity: { ...identity, user } }),
  } as unknown as Chain
  const withBroker: TestClusterOptions['withBroker'] = (broker) => {
    broker.parts.access.logIns = { chain, scram: undefined, separate: false }
    const policies = [compileRules([allow({ users: ['app'] }, '#'), ...rules])]
    broker.replacePermissions({ policies, named: () => undefined })
  }
  expect(afterCrash({ withBroker }, () => (rules = after))()).toEqual(isPublished ? ['delayed', 'will'] : [])
})
