import { z } from 'zod'
import { samplesOf, waitingRecords } from '../../../outputs/proposal/samples.ts'
import { proposeTypes } from '../../../outputs/proposal/types.ts'
import { inSlices } from '../../../base/util/steps.ts'
import { expression } from '../expression.ts'
import { splitPassword } from '../replica.ts'
import { fileName, mapErrors, oneOf } from '../schema-parts.ts'
import { lazyModule } from '../../../base/platform/process/descriptors.ts'
import { outputKind, type OutputTarget } from './kind.ts'

const sinkModule = lazyModule(() => import('../../../outputs/postgres/sink.ts'))
const setupModule = lazyModule(() => import('../../../outputs/postgres/setup.ts'))

const tableRule = 'must be a name like readings or plant.readings, with up to 63 bytes in each part'
const columnErrors = mapErrors('a name of up to 63 bytes', 'a map of expressions by column name')
const tablePath = /^(?:("[^"]+"|[^".]+)\.)?("[^"]+"|[^".]+)$/

/** PostgreSQL would shorten a longer one. */
const isName = (name: string): boolean => /^\P{Cc}+$/u.test(name) && Buffer.byteLength(name) <= 63

/** The schema, if there is one, and the table. Empty: the text is malformed. */
function pathOf(text: string): string[] {
  const parts = tablePath.exec(text)?.slice(1) ?? []
  const names = parts.filter(Boolean).map((part) => part.replaceAll('"', ''))
  return names.every(isName) ? names : []
}

export const postgresKind = outputKind({
  name: 'postgres',
  example: 'postgres://…',
  shape: {
    table: z
      .string(tableRule)
      .refine((text) => pathOf(text).length > 0, tableRule)
      .optional()
      .describe("Table name, such as `readings` or `plant.readings`. Default: the output's name."),
    columns: z
      .record(z.string().refine(isName), expression, columnErrors)
      .refine((columns) => Object.keys(columns).length > 0, 'must define at least one column')
      .optional()
      .describe('Expression for each column. Default: a table with time, topic and payload columns is created.'),
    onConflict: oneOf(['reject', 'skip', 'update'])
      .default('reject')
      .describe(
        'For a row that violates a unique constraint, `reject` creates a dead letter, `skip` skips the row, ' +
          'and `update` replaces the existing row.',
      ),
    passwordFile: fileName
      .optional()
      .describe('File that contains the database password. Overrides a password in the URL.'),
  },
  accepts: (to) => /^postgres(ql)?:/i.test(to.trim()),
  target({ to, table, columns, onConflict, passwordFile }, entry) {
    const access = splitPassword(to)
    if (typeof access === 'string') return void entry.wrong('to', access)
    const { name } = entry
    if (table === undefined && !isName(name))
      return void entry.wrong('table', "is required when the output's name is this long")
    const settings = {
      name,
      url: access.url,
      password: passwordFile === undefined ? access.password : entry.secret('passwordFile', passwordFile),
      table: table === undefined ? [name] : pathOf(table),
      columns:
        columns &&
        new Map(Object.entries(columns).map(([key, source]) => [key, entry.expression(['columns', key], source)])),
      each: entry.each,
      skipsConflicts: onConflict === 'skip',
      updatesConflicts: onConflict === 'update',
    }
    const typesFor: NonNullable<OutputTarget['proposeTypes']> = (samples, nowMs) =>
      proposeTypes(settings.columns ?? new Map(), entry.each, samples, nowMs)
    return {
      to: access.url,
      batch: 5000,
      setUpTable: async (request, clock) => (await setupModule()).setUpTable(settings, request, clock),
      proposeTypes: typesFor,
      async loadSink() {
        const { PostgresSink } = await sinkModule()
        return ({ host: { clock }, broker, buffer, filters = [] }) =>
          new PostgresSink(settings, clock, buffer, () => {
            const samples = samplesOf(buffer ? waitingRecords(buffer) : [], filters, broker?.parts.formats)
            return inSlices(typesFor(samples, clock.wall()), clock)
          })
      },
    }
  },
})
