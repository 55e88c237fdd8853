import type { IConnectPacket } from 'mqtt-packet'
import { onTestFinished } from 'vitest'
import type { Hooks } from '../../../../src/clients/connections/hooks.ts'
import type { Config } from '../../../../src/node/config/config.ts'
import { clock } from '../../../../src/base/platform/host.ts'
import { blockingHasher } from '../../../../src/base/platform/passwords/password-work.ts'
import { TestClock } from '../../../../src/library/testing/clock.ts'
import { AuthFiles, token, tokenKey } from '../../../support/auth.ts'
import { startBroker, type TestBroker } from '../../../support/broker.ts'
import { RawClient, type Received } from '../../../support/raw.ts'

// A broker with three users: "eve" publishes to door/#, "door" may receive everything, and "spy" everything except door/#.

type User = 'eve' | 'door' | 'spy'

const all = ['publish', 'retain', 'will', 'subscribe', 'receive', 'shared']
const everything = ['#', '$dlq/#', '$queue/#', '$stream/#', '$sparkplug/#']
export const rule = (effect: string, user: User, topics: string[], actions = all) => ({
  effect,
  who: { users: [user] },
  actions,
  topics,
})

const rules = (isRevoked: boolean) => [
  rule('allow', 'eve', [isRevoked ? 'other' : 'door/#']),
  rule('allow', 'door', [...everything, '$events/#']),
  rule('allow', 'spy', everything),
  rule('deny', 'spy', ['door/#'], ['receive']),
]

const aclFile = (isRevoked: boolean): string => `
user eve
topic write ${isRevoked ? 'other' : 'door/#'}
user door
topic #
topic $dlq/#
topic $events/#
topic $sparkplug/#
user spy
topic read #
topic read $dlq/#
topic read $sparkplug/#
topic deny door/#
`

export const schemes = ['rules', 'acl_file', 'JWT', 'hooks', 'tenants'] as const
export type Scheme = (typeof schemes)[number]

export class Site {
  readonly files = new AuthFiles()
  readonly clock = new TestClock()
  /** What the broker puts before the topics of these users. */
  readonly prefix: string
  broker!: TestBroker
  /** Added to the configuration. */
  settings: object = {}
  #isRevoked = false

  constructor(readonly scheme: Scheme) {
    this.prefix = scheme === 'tenants' ? '$tenant/north/' : ''
    this.clock.stop()
    const system = { ...clock }
    Object.assign(clock, {
      now: () => this.clock.now(),
      wall: () => this.clock.wall(),
      every: (periodMs: number, tick: () => void) => this.clock.every(periodMs, tick),
    })
    onTestFinished(() => {
      this.clock.close()
      Object.assign(clock, system)
    })
  }

  async start(options: { data?: string; hooks?: Hooks; settings?: object } = {}): Promise<this> {
    this.settings = options.settings ?? this.settings
    await this.writeUsers(['eve', 'door', 'spy'])
    const hooks = options.hooks ?? (this.scheme === 'hooks' ? this.#hooks() : {})
    const { data } = options
    this.broker = await startBroker({ hasher: blockingHasher, hooks, config: this.#config(), ...(data && { data }) })
    return this
  }

  async writeUsers(names: readonly User[]): Promise<void> {
    const user = { password: 'secret', ...(this.scheme === 'tenants' && { tenant: 'north' }) }
    await this.files.users(Object.fromEntries(names.map((name) => [name, user])))
  }

  /** Takes door/# from eve. */
  async revoke(): Promise<void> {
    this.#isRevoked = true
    await this.reload()
  }

  reload(): Promise<void> {
    return this.broker.reload(undefined, this.#config())
  }

  /** @param own the rules in its token */
  async logIn(user: User, own = rules(false)): Promise<Partial<IConnectPacket>> {
    const permissions = own.filter(({ who }) => who.users[0] === user).map(({ who: _, ...rest }) => rest)
    const exp = Math.floor(this.clock.wall() / 1000) + 3600
    const password = this.scheme === 'JWT' ? await token({ sub: user, exp, permissions }) : 'secret'
    return { clientId: user, username: user, password: Buffer.from(password) }
  }

  async connect(user: User, connect: Partial<IConnectPacket> = {}, version: 4 | 5 = 5): Promise<RawClient> {
    return RawClient.connect(this.broker, version, { ...(await this.logIn(user)), ...connect })
  }

  #config(): Partial<Config> {
    const isRevoked = this.#isRevoked
    this.files.write('acl', aclFile(isRevoked))
    this.files.write('key.pem', tokenKey)
    const users = 'users.yaml'
    const settings = {
      rules: { auth: { users }, permissions: rules(isRevoked) },
      acl_file: { auth: { users, mosquitto: { acl_file: 'acl' } } },
      JWT: {
        auth: { jwt: { key: 'key.pem', issuer: 'i', audience: 'a', claims: { permissions: 'permissions' } } },
        ...(isRevoked && { permissions: [rule('deny', 'eve', ['door/#'])] }),
      },
      hooks: { auth: { users } },
      tenants: { auth: { users }, permissions: rules(isRevoked), tenants: { north: {} } },
    }[this.scheme]
    const { auth, permissions, tenants, deadLetters, destinations, presence, formats } = this.files.config(
      JSON.stringify({ ...settings, deadLetters: {}, ...this.settings }),
    )
    return { auth, permissions, tenants, deadLetters, destinations, presence, formats }
  }

  #hooks(): Hooks {
    return {
      authorizePublish: ({ username }, { topic }) =>
        Promise.resolve(username !== 'eve' || (!this.#isRevoked && topic.startsWith('door/'))),
      authorizeSubscribe: ({ username }, { filter }) => username === 'door' || /^\$(dlq|sparkplug)\//.test(filter),
    }
  }
}

/** Publishes with QoS 1. @returns the reason code */
export async function send(client: RawClient, topic: string, properties: object = {}, payload = 'x'): Promise<unknown> {
  client.publish(topic, payload, { qos: 1, messageId: 1, properties })
  return (await client.expect('puback')).reasonCode
}

/** The messages that the broker has sent so far. */
export async function received(client: RawClient): Promise<Received[]> {
  const messages: Received[] = []
  client.bytes('c0 00')
  for (let packet = await client.next(); packet.cmd !== 'pingresp'; packet = await client.next()) messages.push(packet)
  return messages
}

export async function topicsOf(client: RawClient): Promise<unknown[]> {
  return (await received(client)).map(({ topic }) => topic)
}
