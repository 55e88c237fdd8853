import type { AlarmKind } from '../api/alarm-kinds.ts'
import type { AlarmNames } from '../api/status.ts'
import { clientIdOf } from '../../sessions/client-key.ts'
import { clientFields } from '../messages/accounting.ts'
import type { AlarmRemedy } from './remedy.ts'

/** What a check has found. While kind, reason and names stay the same, it is the same alarm. */
export interface AlarmCause {
  readonly alarm: AlarmKind
  readonly text: string
  readonly reason?: string
  readonly names?: AlarmNames
  readonly remedy: AlarmRemedy
}

/** Further alarms of a kind are combined into one. */
export const maxPerKind = 20
const maxName = 200

/** @param key a session key */
export function clientNames(key: string): AlarmNames {
  return { ...clientFields(key), client: shortened(clientIdOf(key)) }
}

export function shortened(name: string): string {
  // The copy frees the long text, and replaces half a surrogate pair.
  return name.length <= maxName ? name : `${Buffer.from(name.slice(0, maxName)).toString()}…`
}

/** For example `client lamp-7 of tenant north`, or `group billing of $stream/orders`. */
export function namesText({ client, tenant, group, source, node }: AlarmNames): string {
  const labeled = Object.entries({ client, tenant, group, node }).flatMap(([label, name]) =>
    name === undefined ? [] : [`${label} ${name}`],
  )
  return [...labeled, ...(source === undefined ? [] : [source])].join(' of ')
}
