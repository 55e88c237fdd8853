import type { Limits } from '../../../services/limits.ts'
import { fileSchema } from '../../../config/schema.ts'
import type { ConfLine } from './lines.ts'

/** The limit for each option, and its value for 0, which mostly means "no limit" in Mosquitto. */
export const limitKeys = new Map<string, readonly [key: keyof Limits, zero: number]>([
  ['max_packet_size', ['packetBytes', 268_435_460]],
  ['message_size_limit', ['packetBytes', 268_435_460]],
  ['max_inflight_messages', ['inflightMessages', 65_535]],
  ['max_queued_messages', ['queueMessages', 1_000_000_000]],
  ['max_queued_bytes', ['queueBytes', 2 ** 40]],
  ['max_keepalive', ['keepAliveSeconds', 65_535]],
  ['persistent_client_expiration', ['sessionExpirySeconds', 2 ** 32 - 1]],
  ['sys_interval', ['sysSeconds', 0]],
])

/** The `limits` section; undefined when it would be empty. @throws ConfigError */
export function limitsOf(lines: ReadonlyMap<string, ConfLine>): object | undefined {
  const limits = new Map<string, number>()
  for (const [option, [key, zero]] of limitKeys) {
    const line = lines.get(option)
    if (!line) continue
    const value = (key === 'sessionExpirySeconds' ? secondsOf(line) : line.number()) || zero
    const { error } = fileSchema.safeParse({ limits: { [key]: value } })
    if (error) line.mark('unsupported', `limits.${key} ${error.issues[0]!.message}`)
    else {
      limits.set(key, Math.min(value, limits.get(key) ?? value))
      line.mark('converted', `limits.${key}`)
    }
  }
  return limits.size === 0 ? undefined : Object.fromEntries(limits)
}

const hoursOf: Readonly<Record<string, number>> = { h: 1, d: 24, w: 7 * 24, m: 30 * 24, y: 365 * 24 }

function secondsOf(line: ConfLine): number {
  const [, count, unit] = /^([0-9]{1,9})([hdwmy])$/.exec(line.word) ?? []
  if (unit === undefined) throw line.mistake('must be a number with h, d, w, m or y, such as 14d')
  return Number(count) * hoursOf[unit]! * 3600
}
