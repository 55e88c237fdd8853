import { describe, expect, test } from 'vitest'
import type { RewriteRule } from '../../../src/broker/rewrite/rules.ts'
import { compileRules, type Rule } from '../../../src/clients/access/rules/rules.ts'
import { defaultDeadLetterPolicy } from '../../../src/destinations/dead-letters.ts'
import { InProcessBroker, type InProcessClient } from '../../support/in-process-broker.ts'

const commands = 'devices/a/commands'
const settings = 'devices/a/settings'
const telemetry = 'devices/a/telemetry'
const rewrite: RewriteRule[] = [
  { from: 'v1/+/cmd', to: 'devices/$1/commands' },
  { from: 'v1/+/cfg', to: 'devices/$1/settings' },
  { from: 'v1/+/data', to: 'devices/$1/telemetry' },
]
const who = { clientIds: ['meter'] }
const reads = (...topics: string[]): Rule => ({ effect: 'allow', who, actions: ['subscribe', 'receive'], topics })
/** As after an import from EMQX or Dynamic Security, where only SUBSCRIBE is checked. */
const receivesAll: Rule = { effect: 'allow', who, actions: ['receive'], topics: ['#'] }
const deniesCommands: Rule = { effect: 'deny', who, actions: ['subscribe'], topics: [commands] }

/** The meter has a persistent session, and has subscribed to `filter`. */
class Site extends InProcessBroker {
  meter: InProcessClient
  readonly #backend: InProcessClient

  constructor(filter: string, rules: Rule[]) {
    super({ rewrite })
    this.broker.parts.deadLetters.policy = defaultDeadLetterPolicy
    this.permit(rules)
    this.#backend = this.client('backend')
    this.meter = this.resume().subscribe(filter, 1)
  }

  /** @param isKnown false: the meter's permissions are not known while it is offline, as with a token */
  permit(rules: Rule[], isKnown = true): void {
    const backend: Rule = { effect: 'allow', who: { clientIds: ['backend'] }, actions: ['publish'], topics: ['#'] }
    const policies = [compileRules([backend, ...rules])]
    this.broker.replacePermissions({ policies, named: (user) => (isKnown ? { user } : undefined) })
  }

  reload(rules: RewriteRule[]): void {
    const { limits } = this.broker.parts
    this.broker.reload({ limits, rewrite: rules, deadLetters: defaultDeadLetterPolicy })
    this.runTurns()
  }

  resume(): InProcessClient {
    const session = { clientId: 'meter', username: 'meter', clean: false, properties: { sessionExpiryInterval: 1000 } }
    return (this.meter = this.open().send({ cmd: 'connect', protocolVersion: 5, ...session }))
  }

  send(...topics: string[]): void {
    for (const topic of topics) this.#backend.publish(topic, 'x', { qos: 1, messageId: 1 })
  }

  /** What the meter has received since the last call, and all dead letters. */
  outcome(): { received: string[]; letters: string[] } {
    const { deadLetters } = this.broker.parts
    this.runTurns()
    return {
      received: this.meter.takePackets().flatMap((packet) => (packet.cmd === 'publish' ? [packet.topic] : [])),
      letters: [...deadLetters.numbers()].map((seq) => deadLetters.letter(seq)!.topic),
    }
  }
}

// The narrow filter becomes one subscription, and the wide one several. The meter may never read its telemetry.
describe.each(['v1/a/cmd', 'v1/a/#'])('the subscription to the commands for the filter %s', (filter) => {
  describe.each<[string, string[]]>([
    ['is the only one allowed', []],
    ['is allowed beside another', [settings]],
  ])('%s', (_, others) => {
    test.each<[string, Rule[], boolean]>([
      ['resumes', [], false],
      ['subscribes again', [], true],
      ['may receive everything, and resumes', [receivesAll], false],
      ['may receive everything, and subscribes again', [receivesAll], true],
    ])('without its allow rule, it keeps dead letters and recovers, if the client %s', (_, more, subscribes) => {
      const site = new Site(filter, [reads(commands, ...others), ...more])
      site.permit([reads('devices/a/comands', ...others), ...more])
      if (subscribes) site.meter.subscribe(filter, 1)
      else site.resume()
      site.send(commands, telemetry)
      expect(site.outcome()).toEqual({ received: [], letters: [commands] })
      site.permit([reads(commands, ...others), ...more])
      site.send(commands, telemetry)
      expect(site.outcome()).toEqual({ received: ['v1/a/cmd'], letters: [commands] })
    })

    test.each(['resumes', 'subscribes again'])('a deny rule ends it if the client %s', (action) => {
      const rules = [reads(commands, ...others), receivesAll]
      const site = new Site(filter, rules)
      const isOffline = action === 'resumes'
      if (isOffline) {
        site.meter.close()
        site.send(commands)
      }
      site.permit([...rules, deniesCommands])
      if (isOffline) site.resume()
      else site.meter.subscribe(filter, 1)
      site.send(commands, telemetry)
      expect(site.outcome()).toEqual({ received: [], letters: isOffline ? [commands] : [] })
      expect(site.broker.sessions.get('meter')!.subscriptions.has(commands)).toBe(false)
    })
  })
})

describe('a part that was never allowed', () => {
  test('ends when a mistyped rewrite rule is corrected', () => {
    const site = new Site('v1/a/#', [reads(commands)])
    site.reload(rewrite.with(0, { from: 'v1/+/cmd', to: 'devices/$1/comands' }))
    site.reload(rewrite)
    site.send(commands, telemetry, 'v1/a/other')
    expect(site.outcome()).toEqual({ received: ['v1/a/cmd'], letters: [] })
  })

  test.each([false, true])('delivers nothing that was queued while the permissions were unknown (%#)', (isLearned) => {
    const rules = [reads(commands, 'devices/a/firmware'), receivesAll]
    const more = [...rewrite, { from: 'v1/+/fw', to: 'devices/$1/firmware' }]
    const site = new Site('v1/a/#', rules)
    site.meter.close()
    site.permit(rules, false)
    site.reload(more)
    site.send(commands, telemetry, 'devices/a/firmware')
    site.permit(rules, isLearned)
    site.reload([...more, { from: 'other', to: 'another' }])
    site.resume()
    site.send(telemetry)
    expect(site.outcome()).toEqual({ received: ['v1/a/cmd', 'v1/a/fw'], letters: [telemetry] })
    expect([...site.broker.sessions.get('meter')!.subscriptions.keys()]).toEqual([commands, 'devices/a/firmware'])
  })
})
