import { api } from '../../../admin/api/index.ts'
import { columnLine, columnStatement, type NewField } from '../../../admin/api/new-fields.ts'
import type { AdminClient } from '../../support/admin/client.ts'
import { CliError, Exit } from '../../support/io.ts'
import { escapeControls } from '../../support/text.ts'

/** For `outputs show`: each field, and how to store it. */
export function newFieldRows(output: string, isStored: boolean, fields: readonly NewField[]): [string, string][] {
  return fields.flatMap((one): [string, string][] => {
    const found: [string, string] = ['newField', `${one.field} (${one.type}, seen on ${one.topic})`]
    if (isStored) return [found, ['  to store it', `godwit outputs update ${output} --add-column ${one.column}`]]
    return [found, ['  first run', columnStatement(one)], ['  add to columns', columnLine(one)]]
  })
}

/** @param wanted the fields or the columns that `outputs show` names @throws CliError */
export async function chooseNewFields(
  client: AdminClient,
  name: string,
  wanted: readonly string[],
): Promise<NewField[]> {
  const refusal = (why: string): CliError => new CliError(Exit.refused, escapeControls(why))
  const { newFields = [], isStored } = await client.call(api.outputs.show, { name })
  const chosen = wanted.map((text) => {
    const found = newFields.find(({ field, column }) => text === field || text === column)
    if (found) return found
    const known = newFields.length === 0 ? 'none has arrived' : `choose from ${newFields.map(columnOf).join(', ')}`
    throw refusal(`--add-column: ${text} is not a new field of the output ${name}; ${known}`)
  })
  const fields = [...new Set(chosen)]
  if (isStored) return fields
  const steps = fields.map((one) => `run ${columnStatement(one)}; add ${columnLine(one)} to its columns`)
  throw refusal(`the output ${name} is in the configuration: ${steps.join('; ')}; then reload`)
}

const columnOf = ({ column }: NewField): string => column
