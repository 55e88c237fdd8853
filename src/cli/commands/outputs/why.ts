import { api, type InputOf } from '../../../admin/api/index.ts'
import type { OutputExplanation } from '../../../admin/api/outputs.ts'
import { type AdminFlags, callAdmin } from '../../support/admin/client.ts'
import { type Io, note } from '../../support/io.ts'
import { type Column, printJson, rowsText } from '../../support/output.ts'
import { escapeControls } from '../../support/terminal.ts'

const columns: readonly Column<OutputExplanation>[] = ['name', 'answer', 'text', 'node']

/** `godwit why --outputs`: a line for each output and bridge. */
export async function explainOutputs(
  message: InputOf<typeof api.outputs.why>,
  flags: AdminFlags,
  io: Io,
): Promise<void> {
  const answer = await callAdmin(flags, io, api.outputs.why, message)
  if (flags.json) return printJson(io, answer)
  io.stdout.write(rowsText(answer.outputs, columns, { headers: false }, io))
  if (answer.outputs.length === 0) note(io, 'no output or bridge is configured')
  for (const node of answer.unreachable ?? []) note(io, `node ${escapeControls(node)} is not responding`)
}
