// npm run docs: writes the reference pages from the configuration schema and the help of the commands.
// npm run docs -- --check: changes nothing, and fails when a page is outdated.
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { format, resolveConfig } from 'prettier'
import { clusterMetrics } from '../dist/admin/metrics/cluster-metrics.js'
import { nodeMetrics } from '../dist/admin/metrics/node-metrics.js'
import { replicaMetrics } from '../dist/admin/metrics/replica-metrics.js'
import { sourceMetrics } from '../dist/admin/metrics/source-metrics.js'
import { storeMetrics } from '../dist/admin/metrics/store-metrics.js'
import { exitMeanings } from '../dist/cli/io.js'
import { program } from '../dist/cli/program.js'
import { loadConfig } from '../dist/config/config.js'
import { keysOf } from '../dist/config/keys.js'
import { variables } from '../dist/config/overrides.js'
import { valuesInUse } from '../dist/config/settings.js'

const generated = '<!-- Written by `npm run docs`. Edit the descriptions in the source instead. -->'
const root = await program([], process)
const startFlags = root.commands.find((command) => command.name() === 'start').options.map(({ long }) => long)

const keys = [...keysOf()]
const defaults = defaultsWithoutFile()
checkComplete()

const pages = {
  'docs/configuration-reference.md': configurationPage,
  'docs/cli.md': commandsPage,
  'docs/metrics.md': metricsPage,
}
const outdated = []
for (const [page, textOf] of Object.entries(pages)) {
  const file = fileURLToPath(new URL(`../${page}`, import.meta.url))
  const text = await format(textOf(), { ...(await resolveConfig(file)), filepath: file })
  if (!process.argv.includes('--check')) writeFileSync(file, text)
  else if (!existsSync(file) || readFileSync(file, 'utf8') !== text) outdated.push(page)
}
if (outdated.length > 0) {
  console.error(`Outdated: ${outdated.join(', ')}. Run "npm run docs" and commit the result.`)
  process.exitCode = 1
}

function configurationPage() {
  const sections = new Map([['General', []]])
  for (const one of keys) {
    const section =
      /^(string|boolean)$/.test(one.schema.type) && !one.key.includes('.') ? 'General' : /^\w+/.exec(one.key)[0]
    sections.set(section, [...(sections.get(section) ?? []), one])
  }
  return `# Configuration reference

${generated}

Every key of the configuration file, which \`godwit start --config FILE\` or the variable \`GODWIT_CONFIG\` names.
[configuration.md](configuration.md) explains the topics, with examples.

- Flags override environment variables, and variables override the file.
- \`[]\` stands for each entry of a list, and \`NAME\` for a name that you choose.
- Repeat a flag that sets a list. In a variable, separate the entries with commas.
- Numbers are whole numbers unless a fraction is mentioned, and sizes are in bytes: 1 KiB is 1024 bytes, 1 MiB is 1048576 bytes.
- File names are relative to the configuration file.

${[...sections].map(([name, rows]) => `## ${name}\n\n${keysTable(rows)}`).join('\n\n')}
`
}

function checkComplete() {
  const undescribed = keys.filter(({ schema }) => !schema.description).map(({ key }) => key)
  if (undescribed.length > 0)
    throw new Error(`no description: ${undescribed.join(', ')}. Add .describe('…') in src/config`)
  const shown = new Set(['--config', 'GODWIT_CONFIG', ...keys.flatMap(({ flag, variable }) => [flag, variable])])
  const missing = [...startFlags, ...variables].filter((name) => !shown.has(name))
  if (missing.length > 0) throw new Error(`no key found for ${missing.join(', ')}. See src/config/keys.ts`)
}

function keysTable(rows) {
  const hasNames = rows.some(({ flag, variable }) => flag ?? variable)
  return table(
    ['Key', 'Value', 'Default', ...(hasNames ? ['Flag, variable'] : []), 'Description'],
    rows.map(({ key, schema, required, flag, variable }) => [
      code(key),
      valueText(schema, key),
      required ? 'required' : defaultText(schema, key),
      ...(hasNames ? [[flag, variable].filter(Boolean).map(code).join(', ')] : []),
      schema.description,
    ]),
  )
}

/** Values without a configuration file. For settings that only exist in a file, the schema has the defaults. */
function defaultsWithoutFile() {
  const flags = { node: 'a', clusterListen: '127.0.0.1:0' }
  return valuesInUse(loadConfig({ flags, env: {}, readFile: () => '' }))
}

function defaultText(schema, key) {
  const value = schema.default ?? key.split('.').reduce((values, name) => values?.[name], defaults)
  if (Array.isArray(value)) return value.map(code).join(', ')
  if (value === undefined || value === Infinity || typeof value === 'object') return ''
  const size = sizeText(value, key)
  return code(value) + (size === String(value) ? '' : ` (${size})`)
}

function valueText({ type, const: only, enum: names, minimum, maximum, items, anyOf }, key) {
  if (Array.isArray(type)) return type.map((one) => valueText({ type: one }, key)).join(' or ')
  if (anyOf) return anyOf.map((one) => valueText(one, key)).join(' or ')
  if (names ?? only) return (names ?? [only]).map(code).join(', ')
  if (type === 'integer') return `${sizeText(minimum, key)} to ${sizeText(maximum, key)}`
  if (type === 'array') return `list of ${items.enum ? valueText(items, key) : `${valueText(items, key)}s`}`
  if (type === 'number') return `${minimum} to ${maximum}`
  return { boolean: '`true`, `false`', object: 'map', string: 'text' }[type]
}

function sizeText(value, key) {
  const units = { TiB: 2 ** 40, GiB: 2 ** 30, MiB: 2 ** 20, KiB: 2 ** 10 }
  const unit = /bytes/i.test(key) && value > 0 && Object.keys(units).find((name) => value % units[name] === 0)
  return unit ? `${value / units[unit]} ${unit}` : String(value)
}

function commandsPage() {
  const exits = Object.entries(exitMeanings).map(([exit, meaning]) => [code(exit), meaning])
  return `# Commands

${generated}

\`--help\` after a command shows the same text. In a clone of the repository, write \`node dist/main.js\` in place of \`godwit\`.
\`godwit start\` also reads a [configuration file](configuration-reference.md).

${commandsWithin(root).map(commandText).join('\n\n')}

## Exit codes

${table(['Code', 'Meaning'], exits)}
`
}

function commandsWithin(command) {
  const inner = command.commands.filter((one) => one.name() !== 'help')
  return inner.flatMap((one) => [one, ...commandsWithin(one)])
}

function commandText(command) {
  const help = command.createHelp()
  const usage = help.commandUsage(command)
  const [name] = usage.split(/ (?=[-[<])/)
  const head = `${command.parent === root ? '##' : '###'} ${name}\n\n${sentence(command.description())}`
  if (command.commands.length > 0) return head
  const args = help.visibleArguments(command).map((one) => [code(one.name()), plain(help.argumentDescription(one))])
  const options = help.visibleOptions(command).filter(({ long }) => long !== '--help')
  return [
    head,
    block(usage),
    args.length > 0 ? table(['Argument', 'Description'], args) : '',
    table(
      ['Option', 'Description'],
      options.map((one) => [code(one.flags), optionText(help, one, command)]),
    ),
    ...textAfter(command),
  ].join('\n\n')
}

/** Options of `start` set configuration keys, so their defaults come from there. */
function optionText(help, option, command) {
  const key = command.name() === 'start' && keys.find(({ flag }) => flag === option.long)
  const value = key ? defaultText(key.schema, key.key) : ''
  return plain(help.optionDescription(option)) + (value && ` (default: ${value})`)
}

/** Replaces only the tables at the end of the page; the rest is written by hand. */
function metricsPage() {
  const page = readFileSync(new URL('../docs/metrics.md', import.meta.url), 'utf8')
  const groups = {
    'All nodes': nodeMetrics,
    'Nodes that store data': storeMetrics,
    'Nodes with a replica': replicaMetrics,
    'Nodes with queues or streams': sourceMetrics,
    'Nodes of a cluster': clusterMetrics,
  }
  const tables = Object.entries(groups).map(([name, metrics]) => `### ${name}\n\n${metricsTable(metrics)}`)
  return `${page.slice(0, page.indexOf(generated))}${generated}\n\n${tables.join('\n\n')}\n`
}

function metricsTable(metrics) {
  return table(
    ['Metric', 'Type', 'Label', 'Description'],
    metrics.map(({ name, type, label, help }) => [code(name), type, label ? code(label) : '', help]),
  )
}

/** Text that a command adds after its help. Paragraphs with indented lines are examples or tables, so their line breaks are kept. */
function textAfter(command) {
  let text = ''
  command.configureOutput({ writeOut: (part) => (text += part) }).outputHelp()
  const parts = text
    .slice(command.helpInformation().length)
    .replace(/^\n+|\n+$/g, '')
    .split(/\n{2,}/)
  return parts.map((part) => (/^ /m.test(part) ? block(part) : plain(part)))
}

function sentence(text) {
  return plain(`${text[0].toUpperCase()}${text.slice(1)}.`)
}

/** Escapes Markdown characters. */
function plain(text) {
  return text.replace(/[\\`*<]|(?<!\w)_|_(?!\w)/g, '\\$&')
}

function table(head, rows) {
  const line = (cells) => `| ${cells.map((cell) => cell.replaceAll('|', '\\|')).join(' | ')} |`
  return [line(head), line(head.map(() => '---')), ...rows.map(line)].join('\n')
}

function block(text) {
  return `\`\`\`text\n${text}\n\`\`\``
}

function code(text) {
  return `\`${text}\``
}
