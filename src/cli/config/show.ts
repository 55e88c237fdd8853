import type { Setting } from '../../api/configuration.ts'
import type { Flags } from '../../config/overrides.ts'
import { settingsOf } from '../../config/settings.ts'
import { type Column, printRows, type ShowFlags } from '../output.ts'
import type { Io } from '../io.ts'
import { loadAsStart } from './load.ts'

/** `godwit config show`. @throws ConfigError */
export function show(flags: Flags & ShowFlags, io: Io): void {
  const settings = settingsOf(loadAsStart(flags, io.env), { flags, env: io.env })
  printRows(settings, columns, flags, io)
}

const columns: readonly Column<Setting>[] = [
  { head: 'SETTING', plain: ({ key }) => key },
  { head: 'VALUE', plain: ({ value }) => valueText(value) },
  'source',
]

/** A value as in the file; `-` for none. */
export function valueText(value: unknown): string {
  if (value === undefined) return '-'
  if (Array.isArray(value)) return value.join(', ')
  return typeof value === 'string' ? value : JSON.stringify(value)
}
