import type { Limits } from '../../../clients/limits/limits.ts'
import { minMemoryBytes } from '../memory.ts'
import type { ConfLine } from './lines.ts'
import type { Section } from './sections.ts'

/** The limit for each option, and its value for 0, which mostly means "no limit" in Mosquitto. */
export const limitKeys = new Map<string, readonly [key: keyof Limits, zero: number]>([
  ['max_packet_size', ['packetBytes', 268_435_460]],
  ['message_size_limit', ['payloadBytes', 268_435_455]],
  ['max_inflight_messages', ['inflightMessages', 65_535]],
  ['max_queued_messages', ['queueMessages', 1_000_000_000]],
  ['max_queued_bytes', ['queueBytes', 2 ** 40]],
  ['max_keepalive', ['keepAliveSeconds', 65_535]],
  ['persistent_client_expiration', ['sessionExpirySeconds', 2 ** 32 - 1]],
  ['sys_interval', ['sysSeconds', 0]],
])

/** Mosquitto has no such limits by default, so those of godwit would lose data or refuse clients. */
const unlimited: Partial<Limits> = { queueBytes: 2 ** 40, clientIdBytes: 65_535, sharePercent: 100 }

/** The defaults of `max_queued_messages` and `max_inflight_messages`. */
const defaults: Partial<Limits> = { queueMessages: 1000, inflightMessages: 20 }

const aliasOptions = ['max_topic_alias', 'max_topic_alias_broker']

/** The `limits` section. @throws ConfigError */
export function limitsOf(global: Section, listeners: readonly Section[]): Partial<Limits> {
  const limits = new Map<string, number>()
  for (const [option, [key, zero]] of limitKeys) {
    const line = global.get(option)
    if (!line) continue
    const value = (key === 'sessionExpirySeconds' ? secondsOf(line) : line.number()) || zero
    limits.set(key, Math.min(value, zero || value))
  }
  const aliases = listeners.flatMap((own) => aliasOptions.flatMap((option) => own.get(option)?.number() ?? []))
  if (aliases.length > 0) limits.set('topicAliases', Math.min(65_535, ...aliases))
  return { ...defaults, ...unlimited, ...Object.fromEntries(limits) }
}

/** The `memory` section. Mosquitto limits its data, and godwit the whole process. @throws ConfigError */
export function memoryOf(global: Section): object | undefined {
  const bytes = global.get('memory_limit')?.number()
  return bytes ? { limitBytes: Math.min(minMemoryBytes + bytes, 2 ** 40) } : undefined
}

const day = 86_400
const units: Readonly<Record<string, number>> = { s: 1, h: 3600, d: day, w: 7 * day, m: 30 * day, y: 365 * day }

function secondsOf(line: ConfLine): number {
  const [, count, unit] = /^([0-9]{1,9})([shdwmy])$/.exec(line.word) ?? []
  if (unit === undefined) throw line.mistake('must be a number with h, d, w, m or y, such as 14d')
  return Number(count) * units[unit]!
}
