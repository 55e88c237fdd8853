import { InvalidArgumentError } from 'commander'
import { parseJson } from '../../base/util/attempt.ts'

/** Arguments or headers of AMQP. */
export type AmqpFields = Readonly<Record<string, unknown>>

export const fieldHelp = 'may be repeated; use name:=JSON for a non-string value'

/** Parses a repeated option: `name=text`, or `name:=7` for another type. */
export function amqpField(text: string, before: AmqpFields = {}): AmqpFields {
  const [, name, colon, written] = /^(.+?)(:?)=(.*)$/s.exec(text) ?? []
  if (name === undefined) throw new InvalidArgumentError('It must be name=text or name:=JSON.')
  if (Object.hasOwn(before, name)) throw new InvalidArgumentError('This name is specified twice.')
  const value = colon ? parseJson(written!) : written
  if (value === undefined) throw new InvalidArgumentError('The value after := must be JSON.')
  return { ...before, [name]: value }
}

export function fieldsText(fields: AmqpFields): string {
  return Object.keys(fields).length === 0 ? '' : JSON.stringify(fields)
}
