// npm run docs: writes the reference pages from the configuration schema, the help of the commands, the metrics, the
// alarms and the admin routes.
// npm run docs -- --check: changes nothing, and fails when a page is outdated.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'
import { format, resolveConfig } from 'prettier'
import { clusterMetrics } from '../dist/admin/metrics/cluster-metrics.js'
import { nodeMetrics } from '../dist/admin/metrics/node-metrics.js'
import { desiredMetrics } from '../dist/admin/metrics/desired-metrics.js'
import { deviceMetrics } from '../dist/admin/metrics/device-metrics.js'
import { outputMetrics } from '../dist/admin/metrics/output-metrics.js'
import { replicaMetrics } from '../dist/admin/metrics/replica-metrics.js'
import { destinationMetrics } from '../dist/admin/metrics/destination-metrics.js'
import { storeMetrics } from '../dist/admin/metrics/store-metrics.js'
import { alarmKinds } from '../dist/admin/api/alarm-kinds.js'
import { exitMeanings } from '../dist/cli/support/io.js'
import { program } from '../dist/cli/program.js'
import { loadConfig } from '../dist/node/config/config.js'
import { keysOf } from '../dist/node/config/keys.js'
import { optionRows } from '../dist/node/config/mosquitto/options.js'
import { variables } from '../dist/node/config/overrides.js'
import { valuesInUse } from '../dist/node/config/settings.js'

const generated = '<!-- Written by `npm run docs`. Edit the descriptions in the source instead. -->'
const root = await program([], process)
const startFlags = root.commands.find((command) => command.name() === 'start').options.map(({ long }) => long)

/** Each set has the options that its commands have in common, except those of earlier sets. */
const optionSets = {
  'Admin options': ['status', 'sessions ls', 'cluster evict'],
  'List options': ['subs ls', 'queues ls', 'dlq ls'],
  'Session filters': ['sessions ls', 'sessions kick', 'sessions rm'],
  'TLS and authentication options': ['pub', 'simulate', 'conformance'],
  'Client options': ['pub', 'sub', 'rr'],
  'Benchmark options': ['bench pub', 'bench conn'],
  'Options for stored entries': ['users add', 'acl ls', 'defs export'],
  'Broker options': ['config show', 'config check', 'doctor'],
}

/** These are described once, unless a command gives them another description. */
const commonOptions = [
  ['`--json`', 'print JSON'],
  ['`--csv`', 'print CSV, for spreadsheets'],
  ['`--no-headers`', 'print no column names'],
  ['`--yes`', 'do not ask for confirmation'],
]

/** The sections of the configuration that repeat keys of other sections. */
const keyOrigins = { streams: ['queues'], connectors: ['outputs', 'bridges'] }

const keys = [...keysOf()]
const defaults = defaultsWithoutFile()
checkComplete()

const pages = {
  'docs/reference/configuration.md': configurationPage,
  'docs/reference/mosquitto-options.md': mosquittoPage,
  'docs/reference/cli.md': commandsPage,
  'docs/reference/metrics.md': metricsPage,
  'docs/reference/rest-api.md': adminPage,
  'docs/reference/alarms.md': alarmsPage,
}
const outdated = []
for (const [page, textOf] of Object.entries(pages)) {
  const file = fileURLToPath(new URL(`../${page}`, import.meta.url))
  const text = await format(withEnd(page, await textOf()), { ...(await resolveConfig(file)), filepath: file })
  if (!process.argv.includes('--check')) writeFileSync(file, text)
  else if (readFileSync(file, 'utf8') !== text) outdated.push(page)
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
  return [...sections].map(([name, rows]) => sectionText(name, rows)).join('\n\n')
}

function sectionText(name, rows) {
  const origins = keyOrigins[name] ?? []
  const rowsFrom = (origin) => rows.filter((row) => origins.find((one) => repeatsKey(row, one)) === origin)
  const repeated = origins.map((origin) => {
    const names = rowsFrom(origin).map(({ key }) => code(key))
    return `These keys have the same meaning, values and defaults as in [${origin}](#${origin}): ${names.join(', ')}.`
  })
  return [`## ${name}`, keysTable(rowsFrom(undefined)), ...repeated].join('\n\n')
}

function repeatsKey(row, section) {
  const original = keys.find(({ key }) => key === row.key.replace(/^\w+/, section))
  if (!original) return false
  const factsOf = ({ key, schema, required }) => [valueText(schema, key), defaultText(schema, key), required].join()
  const { description } = row.schema
  const hasSameMeaning = description === original.schema.description || /^Same as for an? \w+\.$/.test(description)
  return hasSameMeaning && factsOf(row) === factsOf(original)
}

function mosquittoPage() {
  const titles = {
    global: 'General',
    security: 'Authentication and authorization',
    listener: 'Listeners',
    bridge: 'Bridges',
  }
  const sections = Object.entries(optionRows).map(([scope, rows]) => {
    const cells = rows.map(([names, effect, note]) => [
      names.split(' ').map(code).join(', '),
      { restricts: 'omitted', stops: 'error' }[effect] ?? effect,
      plain(note),
    ])
    return `## ${titles[scope]}\n\n${table(['Option', 'Result', 'In godwit'], cells)}`
  })
  return sections.join('\n\n')
}

function alarmsPage() {
  const rows = Object.entries(alarmKinds).map(([kind, { severity, summary }]) => [
    code(kind),
    severity,
    sentence(summary),
  ])
  return table(['Kind', 'Severity', 'Meaning'], rows)
}

function checkComplete() {
  const undescribed = keys.filter(({ schema }) => !schema.description).map(({ key }) => key)
  if (undescribed.length > 0)
    throw new Error(`no description: ${undescribed.join(', ')}. Add .describe('…') in src/node/config`)
  const shown = new Set([
    '--config',
    'GODWIT_CONFIG',
    '--import-damaged',
    ...keys.flatMap(({ flag, variable }) => [flag, variable]),
  ])
  const missing = [...startFlags, ...variables].filter((name) => !shown.has(name))
  if (missing.length > 0) throw new Error(`no key found for ${missing.join(', ')}. See src/node/config/keys.ts`)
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

function valueText({ type, const: only, enum: names, minimum, exclusiveMinimum, maximum, items, anyOf }, key) {
  // A size or time.
  if (Array.isArray(type) && maximum !== undefined) return valueText({ type: 'integer', minimum, maximum }, key)
  if (Array.isArray(type)) return type.map((one) => valueText({ type: one, items }, key)).join(' or ')
  if (anyOf) return anyOf.map((one) => valueText(one, key)).join(' or ')
  if (names ?? only) return (names ?? [only]).map(code).join(', ')
  if (exclusiveMinimum !== undefined && maximum === undefined) return `number above ${exclusiveMinimum}`
  if ((type === 'integer' || type === 'number') && minimum === undefined) return 'number'
  if (type === 'integer') return `${sizeText(minimum, key)} to ${sizeText(maximum, key)}`
  if (type === 'array' && items === undefined) return 'list'
  if (type === 'array' && items.type === 'integer') return `list of numbers from ${valueText(items, key)}`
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
  const sets = sharedOptions(commandsWithin(root))
  const firstUses = new Map()
  return `${root.commands.map((command) => groupText(command, sets, firstUses)).join('\n\n')}

## Shared options

Each command lists which of these options it accepts, and links to any set that it accepts in full.

${optionsTable(commonOptions)}

${sets.map(({ title, rows }) => `### ${title}\n\n${optionsTable(rows)}`).join('\n\n')}

## Exit codes

${table(['Code', 'Meaning'], exits)}
`
}

function commandsWithin(command) {
  const inner = command.commands.filter((one) => one.name() !== 'help')
  return inner.flatMap((one) => [one, ...commandsWithin(one)])
}

function sharedOptions(commands) {
  const byName = new Map(commands.map((command) => [nameOf(command), command]))
  const sets = []
  for (const [title, names] of Object.entries(optionSets)) {
    const [first, ...others] = names.map((name) => {
      const command = byName.get(`godwit ${name}`)
      if (!command) throw new Error(`${title}: there is no command "${name}". See optionSets in scripts/docs.mjs`)
      return optionsOf(command, sets).own
    })
    const rows = first.filter((row) => others.every((other) => hasRow(other, row)))
    if (rows.length === 0) throw new Error(`${title}: the commands share no option. See optionSets in scripts/docs.mjs`)
    sets.push({ title, rows })
  }
  return sets
}

/** A command uses a set only if it has all options of the set, with the same descriptions. */
function optionsOf(command, sets) {
  const help = command.createHelp()
  const options = help.visibleOptions(command).filter(({ long }) => long !== '--help')
  const all = options.map((one) => [code(one.flags), optionText(help, one, command)])
  const used = sets.filter(({ rows }) => rows.every((row) => hasRow(all, row)))
  return { used, own: all.filter((row) => !used.some(({ rows }) => hasRow(rows, row))) }
}

function hasRow(rows, [flags, text]) {
  return rows.some((row) => row[0] === flags && row[1] === text)
}

function optionsTable(rows) {
  return table(['Option', 'Description'], rows)
}

function nameOf(command) {
  return command.parent ? `${nameOf(command.parent)} ${command.name()}` : command.name()
}

/** A command with its subcommands. `firstUses` has the command that first printed each paragraph. */
function groupText(group, sets, firstUses) {
  const inner = commandsWithin(group)
  const repeated = repeatedRows(inner.flatMap((command) => [...argumentsOf(command), ...optionsOf(command, sets).own]))
  const textOf = (command) => commandText(command, sets, [...commonOptions, ...repeated], firstUses)
  const shared = repeated.length > 0 ? table(['In several subcommands', 'Description'], repeated) : ''
  return [textOf(group), shared, ...inner.map(textOf)].join('\n\n')
}

/** The rows that occur more than once. Subcommands refer to them by name, so each name has one row at most. */
function repeatedRows(rows) {
  const countOf = (row) => rows.filter((other) => hasRow([other], row)).length
  const byName = new Map()
  for (const row of rows) {
    const name = rowName(row)
    if (commonOptions.some((common) => rowName(common) === name)) continue
    if (countOf(row) > (byName.has(name) ? countOf(byName.get(name)) : 1)) byName.set(name, row)
  }
  return [...byName.values()]
}

/** The long flag of an option, or the name of an argument. */
function rowName([flags]) {
  return /--[\w-]+/.exec(flags)?.[0] ?? flags.replaceAll('`', '')
}

function argumentsOf(command) {
  const help = command.createHelp()
  return help.visibleArguments(command).map((one) => [code(`<${one.name()}>`), plain(help.argumentDescription(one))])
}

function commandText(command, sets, described, firstUses) {
  const name = nameOf(command)
  const head = `${command.parent === root ? '##' : '###'} ${name}\n\n${sentence(command.description())}`
  const aliases = command.aliases().filter((alias) => alias !== 'list')
  const otherNames = aliases.length > 0 ? ` Alias: ${aliases.map(code).join(' or ')}.` : ''
  if (command.commands.length > 0) return head + otherNames
  const args = command.usage().replace('[options]', '').trim()
  const { used, own } = optionsOf(command, sets)
  const rows = [...argumentsOf(command), ...own].filter((row) => !hasRow(described, row))
  const shared = [
    ...own.filter((row) => hasRow(described, row)).map((row) => code(rowName(row))),
    ...used.map(({ title }) => link(title)),
  ]
  return [
    head + otherNames + (args && ` Arguments: ${code(args)}.`),
    rows.map(([flags, text]) => `- ${flags}: ${text}`).join('\n'),
    shared.length > 0 ? `Shared: ${shared.join(', ')}.` : '',
    ...notesOf(command, firstUses),
  ].join('\n\n')
}

function link(heading) {
  return `[${heading}](#${heading.toLowerCase().replaceAll(' ', '-')})`
}

/** Options of `start` set configuration keys, so their defaults come from there. */
function optionText(help, option, command) {
  const key = command.name() === 'start' && keys.find(({ flag }) => flag === option.long)
  const value = key ? defaultText(key.schema, key.key) : ''
  return plain(help.optionDescription(option)) + (value && ` (default: ${value})`)
}

/** Replaces only the end of a page; the rest is written by hand. */
function withEnd(name, text) {
  const page = readFileSync(new URL(`../${name}`, import.meta.url), 'utf8')
  return `${page.slice(0, page.indexOf(generated))}${generated}\n\n${text}\n`
}

async function adminPage() {
  const nodesNames = { 'receives the request': 'this', 'holds the item': 'owner', 'all nodes': 'all' }
  const { paths } = await openApiDocument()
  const rows = Object.keys(paths)
    .sort()
    .flatMap((path) =>
      Object.entries(paths[path]).map(([method, { summary, description, security }]) => {
        const nodes = Object.keys(nodesNames).find((words) => description.includes(words))
        if (!nodes) throw new Error(`the description of ${path} does not say which nodes answer`)
        const scope = security?.[0]?.token[0] ?? 'public'
        return [code(`${method.toUpperCase()} ${path}`), scope, nodesNames[nodes], summary]
      }),
    )
  return table(['route', 'scope', 'nodes', 'purpose'], rows)
}

/** Asks a broker, because only `godwit start` has all routes. */
async function openApiDocument() {
  const folder = mkdtempSync(join(tmpdir(), 'godwit-docs-'))
  const main = fileURLToPath(new URL('../dist/main.js', import.meta.url))
  const flags = ['--listen', 'tcp://127.0.0.1:0', '--admin', '127.0.0.1:0', '--log-level', 'silent']
  const options = { cwd: folder, env: {}, stdio: ['ignore', 'pipe', 'inherit'] }
  const broker = spawn(process.execPath, [main, 'start', ...flags], options)
  const exited = once(broker, 'exit')
  try {
    for await (const line of createInterface(broker.stdout)) {
      const url = /admin: (\S+)/.exec(line)?.[1]
      if (url) return await (await fetch(`${url}/v1/openapi.json`)).json()
    }
    throw new Error('the broker did not start')
  } finally {
    broker.kill('SIGKILL')
    await exited
    rmSync(folder, { recursive: true })
  }
}

function metricsPage() {
  const groups = {
    'All nodes': [...nodeMetrics, ...deviceMetrics, ...desiredMetrics],
    'Nodes that store data': storeMetrics,
    'Nodes with a replica': replicaMetrics,
    'Nodes with queues or streams': destinationMetrics,
    'Nodes with outputs or bridges': outputMetrics,
    'Nodes of a cluster': clusterMetrics,
  }
  const tables = Object.entries(groups).map(([name, metrics]) => `### ${name}\n\n${metricsTable(metrics)}`)
  return tables.join('\n\n')
}

function metricsTable(metrics) {
  return table(
    ['Metric', 'Type', 'Label', 'Description'],
    metrics.map(({ name, type, label, secondLabel, help }) => [
      code(name),
      type,
      [label, secondLabel]
        .filter(Boolean)
        .map((one) => code(one))
        .join(', '),
      help,
    ]),
  )
}

/** The paragraphs that a command adds after its help. */
function textAfter(command) {
  let text = ''
  command.configureOutput({ writeOut: (part) => (text += part) }).outputHelp()
  return text
    .slice(command.helpInformation().length)
    .replace(/^\n+|\n+$/g, '')
    .split(/\n{2,}/)
}

function notesOf(command, firstUses) {
  return textAfter(command).map((part) => {
    if (/^Examples?:\n/.test(part)) return examplesText(part)
    if (firstUses.has(part)) {
      const start = plain(part.split(/\s+/, 4).join(' '))
      return `The paragraph "${start} …" of ${link(firstUses.get(part))} also applies.`
    }
    // A short paragraph is quicker to read than a link to it.
    if (part.length > 200) firstUses.set(part, nameOf(command))
    // Indented lines are tables, so their line breaks are kept.
    return /^ /m.test(part) ? block(part) : plain(part)
  })
}

/** Leaves out the examples that only repeat the command with plain arguments and common options. */
function examplesText(part) {
  const isPlain = (word) => /^\w[\w./-]*$/.test(word) || commonOptions.some((row) => rowName(row) === word)
  const [, ...lines] = part.split('\n').map((line) => line.replace(/^ {2}/, ''))
  const telling = lines.filter((line) => !line.split(' ').every(isPlain))
  return telling.length > 0 ? block(telling.join('\n')) : ''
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
