import type { ComparedSetting } from '../cluster/settings-exchange.ts'
import { storedSettings, storeSettings } from '../cluster/tables.ts'
import type { Definition } from '../destinations/definition.ts'
import type { BufferDefinition } from '../outputs/definition.ts'
import type { TenantSettings } from '../clients/limits/tenants.ts'
import type { Store } from '../store/port.ts'
import { outputDigest } from './compared-settings.ts'
import type { Config } from './config/config.ts'
import { bufferOf } from './stored-outputs.ts'

/** What a node stores of its configuration for its stand-in. Users, rules and targets are only digests, so it has no secrets. */
export interface RecordedSettings extends Pick<
  Config,
  'limits' | 'overflow' | 'durability' | 'durabilityByTopic' | 'deadLetters'
> {
  readonly handoff: { readonly handoffMessages: number; readonly handoffBytes: number } | undefined
  readonly destinations: readonly (readonly [address: string, Definition])[]
  readonly namedTenants: readonly (readonly [name: string, TenantSettings])[]
  readonly otherTenants: TenantSettings | undefined
  readonly outputs: readonly { readonly buffer: BufferDefinition; readonly kind: string; readonly digest: string }[]
  /** Of the listeners with their own log-in. */
  readonly authNames: readonly string[]
  readonly compared: readonly ComparedSetting[]
}

/** JSON has no Infinity. */
const infinite = Number.MAX_VALUE

export function recordSettings(store: Store, config: Config, compared: readonly ComparedSetting[]): void {
  const { limits, overflow, durability, durabilityByTopic, deadLetters, tenants, outputs = [] } = config
  const cluster = config.cluster?.settings
  const settings: RecordedSettings = {
    limits,
    overflow,
    durability,
    durabilityByTopic,
    deadLetters,
    handoff: cluster && { handoffMessages: cluster.handoffMessages, handoffBytes: cluster.handoffBytes },
    destinations: [...(config.destinations ?? [])],
    namedTenants: [...tenants.named],
    otherTenants: tenants.others,
    outputs: outputs.map((one) => ({ buffer: bufferOf(one), kind: one.kind, digest: outputDigest(one, config) })),
    authNames: [...(config.listenerAuth?.keys() ?? [])],
    compared,
  }
  const text = JSON.stringify(settings, (_, value: unknown) => (value === Infinity ? infinite : value))
  storeSettings(store, text)
}

/** Undefined: the store is from a node of 0.7.0. */
export function recordedSettings(store: Store): RecordedSettings | undefined {
  const text = storedSettings(store)
  if (text === undefined) return undefined
  return JSON.parse(text, (_, value: unknown) => (value === infinite ? Infinity : value)) as RecordedSettings
}
