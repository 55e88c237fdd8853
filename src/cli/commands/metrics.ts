import { type Command, Option } from 'commander'
import { api } from '../../admin/api/index.ts'
import { pairsText } from '../../admin/api/units.ts'
import { AdminClient, adminCommand, type AdminFlags } from '../support/admin/client.ts'
import { type Sample, samplesOf } from '../support/admin/samples.ts'
import { type Column, numbers, printRows, type ShowFlags, showFlags } from '../support/output.ts'
import { CliError, Exit, type Io } from '../support/io.ts'
import { escapeControls, escapeControlsInLines } from '../support/text.ts'

interface MetricsFlags extends AdminFlags, ShowFlags {
  readonly prometheus?: true
}

/** `godwit metrics`: the metrics of one node. */
export function metricsCommand(io: Io): Command {
  return showFlags(adminCommand('metrics', 'print the metrics of one node'))
    .argument('[text...]', 'only metrics whose name contains one of these strings')
    .addOption(
      new Option('--prometheus', 'print in the Prometheus text format, with descriptions').conflicts(['json', 'csv']),
    )
    .action(async (texts: readonly string[], flags: MetricsFlags) => {
      const client = await AdminClient.of(flags, io.env)
      const lines = (await client.text(api.metrics.read, {})).split('\n').filter((line) => matches(line, texts))
      if (lines.length === 0)
        throw new CliError(Exit.notFound, `no metric name contains ${escapeControls(texts.join(' or '))}`)
      if (flags.prometheus) return void io.stdout.write(escapeControlsInLines(`${lines.join('\n')}\n`))
      const rows = samplesOf(lines.join('\n'))
      printRows(rows, columns, flags, io)
    })
}

function matches(line: string, texts: readonly string[]): boolean {
  const name = /^(?:# \w+ )?(\w+)/.exec(line)?.[1]
  return name !== undefined && (texts.length === 0 || texts.some((text) => name.includes(text.toLowerCase())))
}

const columns: readonly Column<Sample>[] = [
  { head: 'METRIC', plain: ({ name }) => name },
  { head: 'LABELS', plain: ({ labels }) => pairsText(labels, ',') },
  numbers(
    'VALUE',
    ({ value }) => value,
    (value) => value.toLocaleString('en-US', { maximumFractionDigits: 6 }),
  ),
]
