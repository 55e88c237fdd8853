import { stringify } from 'yaml'
import { isLoopback } from '../listener.ts'
import type { Problem } from '../problem.ts'
import { bridgeOf } from './bridge.ts'
import { denyAll } from './dynamic-security/import.ts'
import type { GoAuth } from './go-auth.ts'
import { limitKeys, limitsOf, memoryOf } from './limits.ts'
import { type ConfLine, readConf } from './lines.ts'
import { ConfListener, listenerKeys } from './listener.ts'
import { loggingOf, storageOf, userOf } from './process.ts'
import { type Section, sectionsOf } from './sections.ts'

const globalKeys = {
  data: 'persistence_location',
  mosquittoDb: 'persistence_location',
  durability: 'persistence',
  user: 'user',
  memory: 'memory_limit',
  logTo: 'log_dest',
  logLevel: 'log_type',
  maxConnections: 'global_max_connections',
}

/** For the users of the plugin Dynamic Security. Their import creates it. */
export const importedUsersFile = 'users.yaml'

/** A mosquitto.conf as a configuration of godwit. A listener or bridge that would allow more is left out. */
export class Conversion {
  /** All options, each marked with what became of it. */
  readonly lines: readonly ConfLine[]
  /** YAML; undefined when no listener is left, because godwit would open its default listeners. */
  readonly config: string | undefined
  /** Listeners and bridges that are left out, each at the line to change. */
  readonly leftOut: Problem[] = []
  readonly omitsListeners: boolean
  /** No option names a directory for the data. */
  readonly isDataImplied: boolean
  /** Behaviour that the author of the file may not expect. */
  readonly hints: Problem[] = []
  /** The plugin that has become the general `auth`. */
  readonly goAuth: GoAuth | undefined
  readonly #source: string
  readonly #places = new Map<string, ConfLine>()

  /** @param awaitsImport see `Plugins.apply` @throws ConfigError */
  constructor(source: string, text: string, awaitsImport = false) {
    this.#source = source
    this.lines = readConf(source, text)
    const { global, listeners, bridges } = sectionsOf(this.lines, awaitsImport)
    const kept = this.#usable(listeners.map((section) => new ConfListener(section, global)))
    this.omitsListeners = this.leftOut.length > 0
    // Without ACL rules, no publisher can lose a permission.
    if (!kept.some((one) => one.get('acl_file') ?? one.get('dynamic_security') ?? one.goAuth?.aclQuery))
      for (const line of this.lines.filter(({ option }) => option === 'check_retain_source')) {
        line.mark('ignored', 'there are no ACL rules', true)
        line.obstacle = undefined
      }
    this.goAuth = kept.find(({ goAuth }) => goAuth)?.goAuth
    this.hints.push(...(this.goAuth?.hints ?? []))
    const storage = storageOf(global)
    this.isDataImplied = !global.get('persistence_location') && !global.get('persistence_file')?.value.includes('/')
    const values = {
      ...this.#access(kept, global.get('dynamic_security') !== undefined),
      ...storage,
      ...(global.get('sparkplug_aware') && { formats: [{ filter: 'spBv1.0/#', format: 'sparkplug' }] }),
      user: userOf(global),
      ...loggingOf(global),
      maxConnections: global.get('global_max_connections')?.number() || undefined,
      queueQos0Messages: global.get('queue_qos0_messages')?.flag() || undefined,
      limits: limitsOf(
        global,
        kept.map(({ own }) => own),
      ),
      memory: memoryOf(global),
      // Mosquitto does not limit the connections from one address.
      rates: { connections: { perSecond: 1_000_000, beforeConnect: 1_000_000 } },
      bridges: this.#bridges(bridges, storage.data !== undefined),
    }
    for (const [key, option] of Object.entries(globalKeys)) this.#place(key, global.get(option))
    for (const [option, [key]] of limitKeys) this.#place(`limits.${key}`, global.get(option))
    for (const [key, line] of this.goAuth?.places ?? []) this.#place(`auth.${key}`, line)
    this.#hintAtPayloadLimit(global.get('message_size_limit'))
    this.config = kept.length === 0 ? undefined : stringify(values, { lineWidth: 0, aliasDuplicateObjects: false })
  }

  /** What a start reports: everything that godwit does not do as the file says. */
  get notes(): Problem[] {
    const listed = this.lines.filter(({ result, isQuiet }) => result !== 'converted' && !isQuiet)
    return [...this.leftOut, ...this.hints, ...listed.map((line) => line.problem(`${line.result}: ${line.note}`))]
  }

  /** Why godwit must not start with this file. */
  get obstacles(): Problem[] {
    return this.lines.flatMap((line) =>
      line.obstacle === undefined
        ? []
        : line.problem(`${line.obstacle}. To start without this option, remove the line`),
    )
  }

  /** The option that a key such as `listeners.0.tls.cert` comes from. */
  placeOf(key: string): Omit<Problem, 'message'> {
    for (let path = key; path !== ''; path = path.slice(0, Math.max(0, path.lastIndexOf('.')))) {
      const line = this.#places.get(path)
      if (line) return { source: line.source, line: line.line, key: line.option }
    }
    return { source: this.#source, ...(key !== '' && { key }) }
  }

  #usable(all: readonly ConfListener[]): ConfListener[] {
    const merged = new Set(all.flatMap((listener) => mergeWithIpv4(listener, all) ?? []))
    const database = all.find(({ goAuth, obstacle }) => goAuth && !obstacle)?.goAuth
    return all.filter((listener) => {
      const { name, own } = listener
      const obstacle = listener.obstacle ?? otherDatabase(listener, database)
      if (obstacle) this.#leaveOut(name, own, ...obstacle)
      else this.#hint(listener)
      return !obstacle && !merged.has(listener)
    })
  }

  #leaveOut(name: string, section: Section, line: ConfLine, why: string): void {
    this.leftOut.push(line.problem(`${name} is omitted: ${why}`))
    section.leaveOut(`${name} is omitted`)
    line.mark('unsupported', why, true)
  }

  #hint(listener: ConfListener): void {
    const { line, name } = listener
    const isSet = (listener.get('allow_anonymous') ?? listener.goAuth) !== undefined
    const hint = (message: string): void =>
      void this.hints.push(line?.problem(message) ?? { source: this.#source, message })
    if (!line)
      hint(
        `as in Mosquitto 2.0, a file without a listener serves only this machine${isSet ? '' : ', and without authentication'}. For other machines, add "listener 1883"${isSet ? '' : ' with a password_file or "allow_anonymous true"'}`,
      )
    if (listener.refusesAll)
      hint(`as in Mosquitto 2.0, ${name} rejects all clients: add a password_file, or set "allow_anonymous true"`)
  }

  /** Mosquitto acknowledges such a message and drops it. godwit acknowledges no message that it does not take. */
  #hintAtPayloadLimit(line: ConfLine | undefined): void {
    const message =
      'a larger message with QoS 1 or 2 closes the connection of an MQTT 3.x client, which cannot be ' +
      'notified of a rejection'
    if (line && line.number() > 0 && line.number() < limitKeys.get(line.option)![1])
      this.hints.push(line.problem(message))
  }

  /** `listeners`, with one `auth` for all where that is possible. */
  #access(kept: readonly ConfListener[], importsUsers: boolean): object {
    const sections = new Set(kept.map(({ auth }) => JSON.stringify(auth)))
    const isOpen = sections.size === 1 && sections.has('{}')
    const isShared = !importsUsers && sections.size === 1 && !kept.some(({ refusesAll }) => refusesAll)
    const entries = kept.flatMap((listener) => listener.urls.map((url) => ({ url, listener })))
    for (const [at, { listener }] of entries.entries()) {
      this.#place(`listeners.${at}`, listener.line)
      for (const [key, option] of Object.entries(listenerKeys))
        this.#place(isShared && key.startsWith('auth') ? key : `listeners.${at}.${key}`, listener.get(option))
    }
    const isReachable = (one: ConfListener): boolean =>
      one.get('enable_proxy_protocol') !== undefined || !one.hosts.every(isLoopback)
    const isPublic = kept.some((one) => one.allowsAnonymous && isReachable(one))
    // In Mosquitto a listener without an ACL allows everything, whatever the other listeners have.
    const needsAllowAll = (one: ConfListener): boolean =>
      !one.get('acl_file') && !one.goAuth?.aclQuery && Boolean(this.goAuth?.aclQuery ?? isReachable(one))
    return {
      listeners: entries.map(({ url, listener }) => ({
        url,
        ...listener.settings(),
        ...(!isShared &&
          !listener.goAuth &&
          !(importsUsers && Object.keys(listener.auth).length === 0) && { auth: withTakeover(listener.auth) }),
      })),
      ...(isPublic && { allowPublic: true }),
      ...(isShared && !isOpen && { auth: withTakeover(kept[0]!.auth) }),
      ...(this.goAuth && { auth: withTakeover(this.goAuth.auth) }),
      ...(kept.some(needsAllowAll) && { permissions: 'allow-all' }),
      ...(importsUsers && { auth: withTakeover({ users: importedUsersFile }), permissions: [denyAll] }),
    }
  }

  #bridges(sections: readonly Section[], onDisk: boolean): object | undefined {
    const bridges = new Map<string, object>()
    for (const section of sections) {
      const line = section.get('connection')!
      const name = line.word.replace(/[^\w.-]/g, '_')
      if (bridges.has(name)) throw line.mistake('another connection has this name')
      const { restriction } = section
      const place = (key: string, from?: ConfLine): void => this.#place(`bridges.${name}.${key}`, from)
      this.#place(`bridges.${name}`, line)
      if (restriction) this.#leaveOut(`the bridge ${name}`, section, restriction, restriction.note)
      else bridges.set(name, bridgeOf(section, onDisk, place))
    }
    return bridges.size === 0 ? undefined : bridges
  }

  #place(key: string, line: ConfLine | undefined): void {
    if (line) this.#places.set(key, line)
  }
}

/** Only the general `auth` can have a database. @returns an obstacle if the listener has another one than `first` */
function otherDatabase(listener: ConfListener, first: GoAuth | undefined): readonly [ConfLine, string] | undefined {
  const { goAuth } = listener
  if (!goAuth || JSON.stringify(goAuth.auth) === JSON.stringify(first?.auth)) return undefined
  return [listener.get('go_auth')!, 'all listeners with mosquitto-go-auth need the same options']
}

/** In Mosquitto, a device keeps its session when it gets another user name. */
function withTakeover(auth: object): object {
  return { ...auth, sameClientId: 'takeover' }
}

/** `[::]` serves both versions of IP in godwit. @returns the equal listener for IPv4 that this one replaces */
function mergeWithIpv4(listener: ConfListener, all: readonly ConfListener[]): ConfListener | undefined {
  if (!listener.isIpv6Only) return undefined
  const keyOf = (one: ConfListener): string => JSON.stringify([one.port, one.auth, one.settings()])
  const twin = all.find((other) => other.hosts[0] === '0.0.0.0' && !other.obstacle && keyOf(other) === keyOf(listener))
  listener.isIpv6Only = twin === undefined
  return listener.obstacle ? undefined : twin
}
