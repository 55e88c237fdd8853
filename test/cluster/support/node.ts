import type { ByteStream } from '../../../src/base/host.ts'
import type { Broker } from '../../../src/broker/broker.ts'
import type { Listeners, NodeAssembly } from '../../../src/node/assembly.ts'
import { applySteps } from '../../../src/node/reload-steps.ts'
import { type Config, loadConfig } from '../../../src/node/config/config.ts'
import type { Listener } from '../../../src/node/config/listener.ts'
import type { LogIns } from '../../../src/node/log-ins.ts'
import type { Sequence, Wait } from '../../../src/node/sequence.ts'
import { type Credentials, type Identity, userIdentity } from '../../../src/clients/access/identity.ts'
import type { LogIn } from '../../../src/clients/access/login/chain.ts'
import { simulatedLimits } from '../../support/limits.ts'
import type { TestClusterOptions } from './test-cluster.ts'

// What a simulation gives to `NodeAssembly` in place of files, sockets and threads.

/** The node of each simulated broker. */
export const assemblies = new WeakMap<Broker, NodeAssembly>()

export function assemblyOf(broker: Broker): NodeAssembly {
  return assemblies.get(broker)!
}

/** Reloads the settings, users and rules of a simulated node. */
export function redefine(broker: Broker, config: Config): void {
  applySteps(assemblyOf(broker).reloadSteps(config))
}

/** Loads a configuration file with these values. @param files the texts of the files that it names, by absolute path */
export function parseConfig(values: object, files: Readonly<Record<string, string>> = {}): Config {
  const texts: Record<string, string> = { ...files, '/godwit.yaml': JSON.stringify(values) }
  return loadConfig({ flags: { config: '/godwit.yaml' }, env: {}, readFile: (path) => texts[path]! })
}

const withoutLogIn = parseConfig({})
const withLogIn = parseConfig({ auth: { stored: true } })
const withTakeover = parseConfig({ auth: { stored: true, sameClientId: 'takeover' } })

const unlimited = { connections: Infinity, sessions: Infinity, subscriptions: Infinity, rates: {} }
const tenants = { named: new Map(), others: { ...unlimited, retained: { messages: Infinity, bytes: Infinity } } }

/** The configuration that the options of a test stand for. */
export function configOf(options: TestClusterOptions, durability: Config['durability']): Config {
  const { logIns, takesOver, keeping, limits, destinations, presence, formats } = options
  return {
    ...(logIns ? { ...(takesOver ? withTakeover : withLogIn), tenants } : withoutLogIn),
    durability,
    ...keeping,
    limits: { ...simulatedLimits, ...limits },
    growsWindow: false,
    temporaryRefusals: options.temporaryRefusals ?? 'auto',
    destinations,
    presence,
    formats,
  }
}

/** Runs the steps on the simulated clock. It does not wait for promises, so it supports no first user and no stored outputs. */
export function simulateSequence(sequence: Sequence): void {
  for (let step = sequence.next(); !step.done; step = sequence.next())
    if (typeof step.value === 'function') return step.value(() => simulateSequence(sequence))
}

/** Log-ins find their user as usual, but do not compare the password, which needs promises. */
export function skipPasswords({ access: { access } }: NodeAssembly, acceptsAll: boolean): void {
  for (const logIns of [access.logIns ?? [], ...(access.byListener?.values() ?? [])].flat()) {
    const { chain } = logIns as LogIns
    const find = (name: string): Identity | undefined => {
      for (const directory of chain.directories) {
        const user = directory.lookUp!(name)
        if (user && !(user instanceof Promise)) return userIdentity(name, user, directory.source)
      }
      return undefined
    }
    chain.authenticate = ({ username }: Credentials): LogIn => {
      const identity = username === undefined ? undefined : (acceptsAll ? identityOf : find)(username)
      return identity ? { identity } : { denied: 'nobody', by: undefined }
    }
  }
}

/** User names with "@" belong to a tenant. */
function identityOf(user: string): Identity {
  const [, tenant] = user.split('@')
  return { user, source: 'users', ...(tenant !== undefined && { tenant }) }
}

/** Simulated clients give their streams to the broker themselves. */
export class SimulatedListeners implements Listeners {
  inUse: readonly Listener[] = []

  constructor(readonly broker: Broker) {}

  open(listeners: readonly Listener[]): void {
    this.inUse = listeners
  }

  nextRules(): ReturnType<Listeners['nextRules']> {
    return new Map()
  }

  disconnectAll(): void {
    for (const { transport } of [...this.broker.parts.watchdogs.keys()]) (transport as ByteStream).destroy()
  }

  empty(maxMs: number): Wait {
    const { clock } = this.broker.parts
    const untilMs = clock.now() + maxMs
    if (this.broker.connections === 0) return undefined
    return (done) => {
      const stop = clock.every(5, () => {
        if (this.broker.connections > 0 && clock.now() < untilMs) return
        stop()
        done()
      })
    }
  }

  stopThreads(): void {}
}
