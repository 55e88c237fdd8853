// Checks each row of the table of rights in docs/reference/access.md: its rights are enough, and each of them is needed.
import { readFileSync } from 'node:fs'
import { describe, expect, test } from 'vitest'
import type { Action, Rule } from '../../src/clients/access/rules/rules.ts'
import { methods } from '../../src/protocols/amqp/wire/methods.ts'
import { AmqpClosed } from './amqp/support/client.ts'
import { StompClosed } from './stomp/support/client.ts'
import { operations, type Step, type Ways } from './support/rights-operations.ts'
import { everything, Scene, startCluster, streamType } from './support/rights-scene.ts'

/** One of the actions must be allowed. */
interface Need {
  readonly actions: Action[]
  readonly topic: string
}

const page = readFileSync(new URL('../../docs/reference/access.md', import.meta.url), 'utf8')
const rows = page
  .split('\n\n')
  .find((block) => block.startsWith('| Operation '))!
  .split('\n')
  .slice(2)
  .map((line) => {
    const [, name, protocols, rights] = line.split('|').map((cell) => cell.trim())
    return { name: name!, protocols: protocols!.split(', ') as (keyof Ways)[], rights: rights! }
  })

function needsOf(rights: string): Need[] {
  if (rights === 'None') return []
  return rights.split('; ').flatMap((clause) => {
    const [all, topic] = clause.replaceAll('`', '').split(' on ')
    return all!.split(' and ').map((any) => ({ actions: any.split(' or ') as Action[], topic: topic! }))
  })
}

function ruleOf(effect: Rule['effect'], { actions, topic }: Need, { name, exchange, other }: Scene): Rule {
  const values = {
    NAME: name,
    EXCHANGE: exchange,
    OTHER: other,
    TOPIC: `$amqp/${exchange}/1`,
    FILTER: `$amqp/${exchange}/#`,
  }
  const topics = [topic.replace(/[A-Z]+/, (word) => values[word as keyof typeof values])]
  return { effect, who: { everybody: true }, actions, topics }
}

/** Each way to meet the needs with one action for each. */
function choicesOf([first, ...others]: Need[]): Need[][] {
  if (first === undefined) return [[]]
  return first.actions.flatMap((action) => choicesOf(others).map((rest) => [{ ...first, actions: [action] }, ...rest]))
}

function attempt(scene: Scene, step: Step, rules: Rule[]): { isAccepted: boolean; hasChanged: boolean } {
  const before = scene.state
  scene.permit(rules)
  let isAccepted = false
  try {
    isAccepted = step(scene) !== false
  } catch (error) {
    if (!(error instanceof AmqpClosed || error instanceof StompClosed)) throw error
  }
  scene.cluster.run(50)
  return { isAccepted, hasChanged: scene.state !== before }
}

const refused = { isAccepted: false, hasChanged: false }
const changed = { isAccepted: true, hasChanged: true }

test('the table has the operations and protocols that are tested', () => {
  expect(rows.map(({ name, protocols }) => [name, protocols])).toEqual(
    Object.entries(operations).map(([name, { ways }]) => [name, Object.keys(ways)]),
  )
})

test.for(rows.flatMap(({ name, protocols, rights }) => protocols.map((one) => [name, one, rights] as const)))(
  '%s, with %s',
  ([name, protocol, rights]) => {
    const { given, ways, changesNothing } = operations[name]!
    const cluster = startCluster()
    for (const node of ['a', 'b'])
      for (const [situation, prepare] of given.entries())
        for (const [way, step] of [ways[protocol]!].flat().entries()) {
          const where = `node ${node}, situation ${situation}, way ${way}`
          const tried = (rulesOf: (scene: Scene) => Rule[]) => {
            const scene = new Scene(cluster, node)
            prepare(scene)
            return attempt(scene, step, rulesOf(scene))
          }
          if (rights === 'Not possible') {
            expect(
              tried(() => [everything]),
              where,
            ).toEqual(refused)
            continue
          }
          for (const need of needsOf(rights)) {
            const outcome = tried((scene) => [everything, ruleOf('deny', need, scene)])
            expect(outcome, `${where}, without ${JSON.stringify(need)}`).toEqual(refused)
          }
          for (const choice of choicesOf(needsOf(rights))) {
            const outcome = tried((scene) => choice.map((need) => ruleOf('allow', need, scene)))
            expect(outcome, `${where}, with ${JSON.stringify(choice)}`).toEqual({
              isAccepted: true,
              hasChanged: !changesNothing,
            })
          }
        }
  },
)

describe.each(['a', 'b'])('on node %s,', (node) => {
  const reader: Rule[] = [everything, { ...everything, effect: 'deny', actions: ['publish'], topics: ['$stream/#'] }]

  test('a reader of an imported stream can remove only the bindings that it has added', () => {
    const scene = new Scene(startCluster(), node)
    const { name, exchange } = scene
    scene.withQueue(streamType)
    scene.hosted!.update({ owner: `$stream/${name}` })
    const steps: Step[] = [
      () => scene.amqp().bind(name, exchange, '2'),
      () => scene.amqp().unbind(name, exchange, '2'),
      () => scene.amqp().unbind(name, exchange, '1'),
      () => scene.amqp().channel.call(methods.queueDelete, { queue: name }),
    ]
    expect(steps.map((step) => attempt(scene, step, reader))).toEqual([changed, changed, refused, refused])
  })

  test('a binding can be repeated at the limit of bindings', () => {
    const scene = new Scene(startCluster(), node)
    scene.withQueue(streamType)
    Object.assign(scene.cluster.machine('a').broker.parts.limits, { subscriptionsPerSession: 1 })
    expect(() => scene.amqp().bind(scene.name, scene.exchange, '2')).toThrow(/^406 .*subscriptionsPerSession/)
    scene.permit(reader)
    expect(() => scene.amqp().bind(scene.name, scene.exchange, '1')).not.toThrow()
  })

  test('a reader cannot write to a stream with the further keys of a dead letter', () => {
    const scene = new Scene(startCluster(), node)
    scene.withQueue(streamType)
    scene.permit(reader)
    const amqp = scene.amqp().queue('first').queue('second')
    amqp.queue('delay', { 'x-dead-letter-exchange': '', 'x-message-ttl': 0 }).bind('delay', scene.other)
    amqp.publish(scene.other, 'first', 'letter', { CC: [scene.name, 'second'] })
    scene.cluster.run(1000)
    expect([amqp.take('first'), amqp.take('second')]).toEqual([['letter'], ['letter']])
    expect(scene.hosted!.destination.messages).toBe(1)
  })
})

test('a repetition does not create a binding that the node of the queue has just removed', () => {
  const scene = new Scene(startCluster(), 'b')
  scene.withQueue()
  const amqp = scene.amqp()
  const { bindings } = scene.hosted!
  scene.permit([{ ...everything, topics: ['$queue/#'] }])
  bindings.clear()
  expect(() => amqp.bind(scene.name, scene.exchange, '1')).toThrow(/^403 .*no permission to subscribe/)
  expect(bindings.size).toBe(0)
})
