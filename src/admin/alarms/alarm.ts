import { z } from 'zod'
import { clientIdOf, tenantOf } from '../../sessions/client-key.ts'
import { type AlarmKind, kindNames } from './kinds.ts'

const names = z.object({
  client: z.string().optional(),
  tenant: z.string().optional(),
  source: z.string().optional().describe('`$queue/NAME` or `$stream/NAME`.'),
  group: z.string().optional().describe('A consumer group of the stream.'),
  node: z.string().optional(),
  owner: z.string().optional().describe('Whose share of a limit it is.'),
})
export type AlarmNames = z.infer<typeof names>

/** Nodes of older releases send only `alarm` and `text`. */
export const alarm = z.object({
  alarm: z.enum(kindNames),
  text: z.string().describe('What has happened, with names.'),
  severity: z.enum(['warning', 'critical']).optional(),
  reason: z.string().optional().describe('The reason of a loss, or the key of a limit.'),
  names: names.optional().describe('Only this field and `text` contain names.'),
  remedy: z.string().optional(),
  since: z.iso.datetime().optional(),
})
export type Alarm = z.infer<typeof alarm>

/** What a check has found. While kind, reason and names stay the same, it is the same alarm. */
export interface AlarmCause {
  readonly alarm: AlarmKind
  readonly text: string
  readonly reason?: string
  readonly names?: AlarmNames
  readonly remedy: string
}

/** Further alarms of a kind are combined into one. */
export const maxPerKind = 20
const maxName = 200

/** @param key a session key */
export function clientNames(key: string): AlarmNames {
  const tenant = tenantOf(key)
  return { client: shortened(clientIdOf(key)), ...(tenant !== undefined && { tenant }) }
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

export function counted(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? '' : 's'}`
}
