import type { DesiredMessage } from '../../fleet/devices/settings.ts'
import { rowText } from '../../fleet/devices/row.ts'
import { RecordError } from '../../payloads/expressions/record.ts'
import type { DesiredRequest } from '../api/desired.ts'
import { AdminProblem, malformed } from '../http/problem.ts'

export interface CheckedValues {
  readonly values: ReadonlyMap<string, string>
  readonly warnings: readonly string[]
}

/** @throws AdminProblem unless each value can be sent, and a device can report it */
export function checkedValues(messages: readonly DesiredMessage[], given: DesiredRequest['values']): CheckedValues {
  if (messages.length === 0)
    throw new AdminProblem(
      409,
      'not-configured',
      'no attribute can have a desired value: add devices.desired to the configuration',
    )
  const values = new Map(Object.entries(given).map(([name, value]) => [name, String(value)]))
  if (values.size === 0) throw malformed('values: at least one is required')
  const known = messages.flatMap(({ attributes }) => attributes)
  for (const [name, value] of values) {
    if (!known.includes(name))
      throw malformed(`values: devices.desired has no attribute ${JSON.stringify(name)}, only ${known.join(', ')}`)
    if (rowText(value) !== value)
      throw malformed(`values.${name}: U+0001, U+0002 and halves of surrogate pairs are not allowed`)
  }
  const warnings = messages.flatMap((message) => {
    const own = new Map([...values].filter(([name]) => message.attributes.includes(name)))
    if (own.size === 0) return []
    const payload = payloadOf(message, own)
    for (const [name, value] of own) values.set(name, asReported(message, own, name, value))
    const missing = message.attributes.filter((name) => !own.has(name))
    if (payload !== undefined) return []
    if (missing.length === 0)
      throw malformed(`values: devices.desired.${message.name}.payload gives no result for ${pairsText(own)}`)
    return `devices.desired.${message.name}.payload also needs ${missing.join(', ')}. A device without a desired value gets the one that it has reported.`
  })
  return { values, warnings }
}

function payloadOf(message: DesiredMessage, values: ReadonlyMap<string, string>): Uint8Array | undefined {
  try {
    return message.payloadOf(values)
  } catch (error) {
    if (!(error instanceof RecordError)) throw error
    throw malformed(
      `values: devices.desired.${message.name}.payload cannot convert ${pairsText(values)}: ${error.message}`,
    )
  }
}

/** A device that gets `21.50` as a number reports `21.5`, and would never be in sync. */
function asReported(message: DesiredMessage, values: ReadonlyMap<string, string>, name: string, value: string): string {
  const plain = /^(true|false)$/i.test(value) ? value.toLowerCase() : String(Number(value))
  if (plain === value || plain === 'NaN' || value.trim() === '') return value
  const placeholders = message.attributes.map((other) => [other, '1'] as const)
  try {
    const [one, other] = [value, plain].map((text) =>
      message.payloadOf(new Map([...placeholders, ...values, [name, text]])),
    )
    return one && other && Buffer.from(one).equals(other) ? plain : value
  } catch (error) {
    if (error instanceof RecordError) return value
    throw error
  }
}

function pairsText(values: ReadonlyMap<string, string>): string {
  return Array.from(values, ([name, value]) => `${name}=${JSON.stringify(value)}`).join(', ')
}
