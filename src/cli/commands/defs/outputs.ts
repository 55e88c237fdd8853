import { api, type ApiCall } from '../../../admin/api/index.ts'
import type { StoredDefinition } from '../../../admin/api/stored-outputs.ts'
import { type Io, note, warn } from '../../support/io.ts'
import { plural } from '../../support/text.ts'
import type { DefinitionChange, DefinitionsFile } from './definitions.ts'

/** An empty section is left out. */
export async function readOutputs(call: ApiCall): Promise<DefinitionsFile> {
  const { items } = await call(api.storedOutputs.list, {})
  return items.length === 0 ? {} : { storedOutputs: Object.fromEntries(items.map((one) => [one.name, one.definition])) }
}

export async function changeOutputs(
  call: ApiCall,
  changes: readonly DefinitionChange[],
  dryRun: boolean,
  io: Io,
): Promise<void> {
  const { create, update, remove } = api.storedOutputs
  for (const { action, name = '', after } of changes) {
    const change = { name, definition: after as StoredDefinition, dryRun }
    if (action === 'add' || action === 'change') {
      const { warnings = [] } = await (action === 'add' ? call(create, change) : call(update, change))
      if (dryRun) for (const warning of warnings) warn(io, `output ${name}: ${warning}`)
    } else if (!dryRun) {
      const { unsent, warning } = await call(remove, { name })
      if (warning !== undefined) warn(io, `output ${name}: ${warning}`)
      if (unsent > 0)
        note(
          io,
          `the removed output ${name} keeps ${plural(unsent, 'unsent message')} until godwit outputs rm ${name} --delete-messages`,
        )
    }
  }
}
