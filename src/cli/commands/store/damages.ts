import { internalSessionText } from '../../../sessions/stored/stored-sessions.ts'
import type { Damage } from '../../../store/inspect/offline.ts'
import { escapeControls, plural, sum } from '../../support/text.ts'

/** Damage in the JSON output. */
export interface PlainDamage {
  readonly place: string
  readonly what: string
  /** Lost records, if known. */
  readonly records?: number
  /** Messages lost from queues. */
  readonly messages: number
  readonly lost: readonly { readonly clientId: string; readonly messages: number }[]
}

export function plainDamage({ place, what, records, copies }: Damage): PlainDamage {
  const lost = [...copies].map(([clientId, messages]) => ({ clientId, messages }))
  const messages = sum(lost, ({ messages: count }) => count)
  return { place, what, ...(records !== undefined && { records }), messages, lost }
}

/** Most clients listed for one place; the JSON output has all. */
const maxClients = 20

/** Damage as text: places, causes and lost messages by client. */
export function damageText(damage: readonly PlainDamage[]): string {
  const total = sum(damage, ({ messages }) => messages)
  let text = `damaged: ${plural(damage.length, 'place')}, ${plural(total, 'queued message')} lost\n`
  for (const { place, what, records, lost } of damage) {
    text += `\n  ${escapeControls(place)}\n    ${escapeControls(what)}${records === undefined ? '' : ` (${plural(records, 'record')})`}\n`
    for (const { clientId, messages } of lost.slice(0, maxClients))
      text += `    lost for ${escapeControls(internalSessionText(clientId) ?? JSON.stringify(clientId))}: ${plural(messages, 'message')}\n`
    if (lost.length > maxClients) text += `    and for ${plural(lost.length - maxClients, 'other client')}\n`
  }
  return text
}
