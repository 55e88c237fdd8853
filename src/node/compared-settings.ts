import type { Hooks } from '../clients/connections/hooks.ts'
import type { Policy, Rule } from '../clients/access/rules/rules.ts'
import { bodyShape } from '../clients/access/login/http-body.ts'
import { verifierText } from '../clients/access/login/scram.ts'
import { itemsPerStep, type Steps } from '../base/util/steps.ts'
import type { FileUser } from '../clients/access/login/users-file.ts'
import { type ComparedSetting, SettingEffect } from '../cluster/settings-exchange.ts'
import { type AuthConfig, logInMethodsOf } from './config/auth.ts'
import type { Config } from './config/config.ts'
import type { Listener } from './config/listener.ts'
import { authorizes } from './config/open-access.ts'
import { protocolNamesOf, protocols } from './config/protocols.ts'
import { defaultDeviceSettings } from '../fleet/devices/settings.ts'
import { comparableTarget, type OutputDefinition } from '../outputs/definition.ts'
import { fingerprint } from '../base/platform/fingerprint.ts'
import { defaultSharedSettings } from '../routing/shared-strategy.ts'

const { other, access, accessIfBoth, opens } = SettingEffect

/** A key with its effect and value. Undefined and false: the node does not have the setting. */
type SettingRow = readonly [key: string, effect: SettingEffect, value: unknown]

/** With more queues or outputs, they are compared as a whole, so that the frame stays small. */
const maxNames = 1000

export const fileUsersKey = 'the users in files'

function listenerRows(listeners: readonly Listener[]): SettingRow[] {
  return Object.entries(protocols).map(([name, { title, isOnAllNodes }]) => {
    const transports = listeners.filter((one) => protocolNamesOf(one).includes(name)).map(({ transport }) => transport)
    return [`the ${title} listeners`, other, isOnAllNodes && transports.length > 0 && transports]
  })
}

/**
 * What the nodes of a cluster must agree on. Addresses of listeners and names of files are left out, and so is the order of users
 * and rules. In steps, because a users file or `acl_file` may have a million entries. A node of 0.9.0 compares these rows with its
 * own, so equal settings must keep their keys, effects and digests.
 */
export function* comparedSettings(config: Config, hooks: Hooks): Steps<ComparedSetting[]> {
  const { listeners, listenerAuth, destinations = [], outputs = [], overflow, limits } = config
  const entrances = listeners.map((listener) => ({
    listener,
    auth: listener.authName === undefined ? config.auth : listenerAuth?.get(listener.authName),
  }))
  const connectors = Array.from(
    config.connectors ?? [],
    ([name, { to, comparedTo = to }]) => [`connectors.${name}`, comparableTarget(comparedTo)] as const,
  )
  const sections: Record<string, readonly SettingRow[]> = {
    'log-in': yield* logInRows(config, entrances, hooks),
    permissions: yield* permissionRows(config, entrances, hooks),
    queues: [
      ...named('queues and streams', [...destinations]),
      ['overflow', other, overflow],
      ['queueQos0Messages', other, config.queueQos0Messages],
      ['limits.queueMessages', other, limits.queueMessages],
      ['limits.queueBytes', other, limits.queueBytes],
      ...sharedRows(config),
      ['rewrite', other, config.rewrite?.length ? config.rewrite : undefined],
      ['autoSubscribe', other, setOf(config.autoSubscribe ?? [])],
    ],
    listeners: listenerRows(listeners),
    formats: [['formats', other, formatsOf(config)]],
    devices: deviceRows(config),
    // The URLs may differ while they lead to one database.
    replica: [['only one of them has a replica', accessIfBoth, config.replica ? 'on' : 'off']],
    outputs: named(
      'outputs and bridges',
      outputs.map(({ name, kind, to, comparedTo = to, settings }) => [
        `${kind === 'bridge' ? 'bridges' : 'outputs'}.${name}`,
        [comparableTarget(comparedTo), settings],
      ]),
    ).concat(named('connectors', connectors)),
  }
  return Object.entries(sections).flatMap(([section, rows]) =>
    rows
      .filter(([, , value]) => value !== undefined && value !== false)
      .map(([key, effect, value]) => ({ section, key, effect, digest: digestOf(value) })),
  )
}

/** The same for outputs that convert messages in the same way, and send them to the same target. */
export function outputDigest(
  { to, comparedTo = to, settings }: Pick<OutputDefinition, 'to' | 'comparedTo' | 'settings'>,
  config: Config,
): string {
  return digestOf([comparableTarget(comparedTo), settings, formatsOf(config)])
}

function formatsOf({ formats }: Config): unknown {
  return formats?.map(({ filter, format }) => [filter, format.name, format.settings])
}

function sharedRows({ sharedSubscriptions = defaultSharedSettings }: Config): SettingRow[] {
  const { strategy, groups } = sharedSubscriptions
  return [
    ['sharedSubscriptions.strategy', other, strategy !== defaultSharedSettings.strategy && strategy],
    ['sharedSubscriptions.groups', other, setOf([...groups].filter(([, own]) => own !== strategy))],
  ]
}

function deviceRows({ devices }: Config): SettingRow[] {
  const { silentAfterMs, identifyBy, groups, topics, alarmBy, desired } = devices ?? defaultDeviceSettings
  const attributes = devices?.attributes.map(({ name, filter, source }) => [name, filter, source])
  const entries = topics.map((one) => [one.pattern, one.groups, one.silentAfterMs, ...one.except.toSorted()])
  return [
    ['devices.silentAfter', accessIfBoth, silentAfterMs],
    ['devices.identifyBy', accessIfBoth, identifyBy],
    ['devices.groups', accessIfBoth, setOf([...groups]) ?? []],
    ['devices.attributes', accessIfBoth, setOf(attributes ?? []) ?? []],
    ['devices.topics', other, topics.length > 0 && entries],
    [
      'devices.desired',
      other,
      desired.length > 0 && setOf(desired.map((one) => [one.name, one.attributes, one.topic, one.source])),
    ],
    ['devices.alarmBy', other, alarmBy.length > 0 && alarmBy.toSorted()],
  ]
}

/** A listener, and the log-ins that apply to it. */
interface Entrance {
  readonly listener: Listener
  readonly auth: AuthConfig | undefined
}

function* logInRows({ tenants }: Config, entrances: readonly Entrance[], hooks: Hooks): Steps<SettingRow[]> {
  const auths = [...new Set(entrances.flatMap(({ auth }) => auth ?? []))]
  const anonymous = entrances.filter(({ listener, auth }) => !hooks.authenticate && (!auth || listener.allowAnonymous))
  const mutualTls = entrances.flatMap(({ listener: { tls } }) => (tls?.requestCert ? tls : []))
  const [users, hashes]: [number[], number[]] = [[], []]
  for (const auth of auths)
    for (const file of [auth.users?.users, auth.mosquitto] as (ReadonlyMap<string, Partial<FileUser>> | undefined)[]) {
      if (file === undefined) continue
      users.push(
        yield* sumOf(file, ([name, { tenant, groups, clientId, disabled }]) => [
          name,
          tenant,
          setOf(groups ?? []),
          ...((clientId ?? disabled) ? [clientId, disabled] : []),
        ]),
      )
      hashes.push(
        yield* sumOf(file, ([name, { password, scram }]) => [name, password?.text, scram && verifierText(scram)]),
      )
    }
  const pskIdentities: number[] = []
  for (const keys of new Set(entrances.map(({ listener }) => listener.tls?.psk?.keys)))
    if (keys) pskIdentities.push(yield* sumOf(keys.identities(), (identity) => identity))
  const virtualHosts = Array.from(tenants.named, ([name, { virtualHost }]) => virtualHost && [name, virtualHost])
  const each = (valueOf: (auth: AuthConfig) => unknown): unknown => setOf(auths.map(valueOf))
  return [
    ['accepts anonymous clients', opens, anonymous.length > 0],
    [
      'accepts clients without a certificate',
      opens,
      entrances.some(({ listener }) => listener.tls?.requestCert !== true),
    ],
    ['listeners.trustUserNames', access, anonymous.some(({ listener, auth }) => auth && listener.trustUserNames)],
    ['listeners.userNameAsClientId', access, entrances.some(({ listener }) => listener.userNameAsClientId)],
    ['listeners.tls.ca', accessIfBoth, setOf(mutualTls.map(({ ca }) => ca && blocksOf([ca])))],
    ['listeners.tls.crl', accessIfBoth, setOf(mutualTls.map(({ crl = [] }) => blocksOf(crl)))],
    // Not the keys: their digest would let its reader test guesses.
    ['the identities in listeners.tls.psk', accessIfBoth, setOf(pskIdentities)],
    ['the methods in auth', access, setOf(auths.flatMap(logInMethodsOf))],
    ['auth.order', other, each(({ order }) => (order.length > 1 ? order : undefined))],
    ['auth.stored', access, auths.some(({ stored }) => stored)],
    ['auth.scram', other, auths.some(({ scram }) => scram)],
    ['auth.sameClientId', other, auths.some(({ sameClientId }) => sameClientId === 'separate')],
    ['auth.certificate', access, each(({ certificate }) => certificate)],
    ['auth.certificate.groups', access, each(({ certificateGroups = [] }) => setOf(certificateGroups))],
    ['auth.http', access, each(({ http }) => http?.url)],
    // Not its constants: their digest would let its reader test guesses of an API key.
    ['auth.http.body', access, each(({ http }) => http?.body && bodyShape(http.body))],
    // Each node may have a copy of the database at an address of its own.
    ['auth.sql', accessIfBoth, setOf(auths.map(({ sql }) => sql && [sql.query, sql.rulesQuery, sql.goAuth]))],
    ['auth.sql.hash', access, each(({ sql }) => sql?.hash)],
    ['auth.jwt', access, each(({ jwt }) => jwt && { ...jwt, keys: setOf(jwt.keys), source: jwt.source?.url })],
    [fileUsersKey, access, setOf(users)],
    // Two hashes of the same password differ, too.
    ['the password hashes in files', other, setOf(hashes)],
    ['the names in tenants', access, setOf([...tenants.named.keys(), tenants.others && '*'])],
    ['the virtual hosts in tenants', other, setOf(virtualHosts)],
    ['the hook authenticate', access, hooks.authenticate !== undefined],
    ['the hook exchange', access, hooks.exchange !== undefined],
  ]
}

function* permissionRows(config: Config, entrances: readonly Entrance[], hooks: Hooks): Steps<SettingRow[]> {
  const sums = new Map<Policy, number>()
  for (const { auth } of entrances)
    if (auth?.acl && !sums.has(auth.acl)) sums.set(auth.acl, yield* sumOf(linesOf(auth.acl), (line) => line))
  // `permissions: stored` equals a node of 0.9.0 that has only stored rules.
  const permissions = config.permissions?.length ? config.permissions : undefined
  const isUnrestricted = !permissions && !authorizes(hooks) && entrances.some(({ auth }) => !auth?.acl)
  return [
    ['lets clients use all topics', opens, isUnrestricted],
    ['permissions', access, permissions && (yield* sumOf(permissions, meaningOf))],
    ['emqxAuthorization', access, config.emqxAuthorization],
    ['acl_file', access, setOf([...sums.values()])],
    ['the hook authorizePublish', access, hooks.authorizePublish !== undefined],
    ['the hook authorizeSubscribe', access, hooks.authorizeSubscribe !== undefined],
    // Another text can have the same rules, so it raises only the alarm.
    ['the module in hooks', other, config.hooks?.digest],
  ]
}

function meaningOf({ effect, who, actions, topics, priority = 0, filters }: Rule): unknown {
  const clients = Object.entries(who).flatMap(([kind, names]) => [names].flat().map((name: unknown) => [kind, name]))
  // The optional fields are left out if they are not set. Another form needs another `digestVersion`.
  return [effect, setOf(clients), setOf(actions), setOf(topics), ...(priority || filters ? [priority, filters] : [])]
}

function* linesOf({ stages }: Policy): Generator<unknown, void, void> {
  for (const [priority, stage] of stages.entries())
    for (let at = 0; at < stage.size; at++) {
      const { allows, actions, who, patterns } = stage.statementAt(at)
      yield [priority, allows, actions, who, patterns.map(({ text }) => text)]
    }
}

/** The certificates or lists in PEM files, without comments and line ends. */
function blocksOf(files: readonly { readonly pem: string }[]): readonly string[] {
  const blocks = files.flatMap(({ pem }) => pem.match(/-----BEGIN[^-]*-----[^-]*/g) ?? [])
  return setOf(blocks.map((block) => block.replace(/\s/g, ''))) ?? []
}

function named(whole: string, entries: readonly (readonly [name: string, value: unknown])[]): SettingRow[] {
  return entries.length > maxNames
    ? [[whole, other, setOf(entries)]]
    : entries.map(([name, value]) => [name, other, value])
}

/** The same for the same values in any order and number. Undefined: there is none. */
function setOf(values: readonly unknown[]): readonly string[] | undefined {
  const texts = new Set(values.filter((value) => value !== undefined).map(textOf))
  return texts.size === 0 ? undefined : [...texts].sort()
}

/** A hash of 48 bits that does not depend on the order of the items. */
function* sumOf<T>(items: Iterable<T>, valueOf: (item: T) => unknown): Steps<number> {
  let [sum, count] = [0, 0]
  for (const item of items) {
    sum = (sum + Buffer.from(digestOf(valueOf(item)), 'base64url').readUIntBE(0, 6)) % 2 ** 48
    if (++count % itemsPerStep === 0) yield
  }
  return sum
}

function digestOf(value: unknown): string {
  return fingerprint(textOf(value))
}

/** JSON with sorted keys. */
function textOf(value: unknown): string {
  return JSON.stringify(value, (_, one: unknown) =>
    typeof one === 'object' && one !== null && !Array.isArray(one)
      ? Object.fromEntries(Object.entries(one).sort(([a], [b]) => (a < b ? -1 : 1)))
      : one,
  )
}
