import type { Setting } from '../../../admin/api/configuration.ts'
import { keysOf } from '../../../node/config/keys.ts'
import { isLoopback, parseAddress } from '../../../node/config/listener.ts'
import type { Finding } from './checks.ts'

// The texts that a support bundle may contain. Any other text is left out or hashed, so a new finding, metric or setting
// cannot reveal a name.

export type Hash = (text: string) => string

const subjects =
  /^(configuration|permissions|certificate|open files|memory|disk|clock|port|node|sessions|cluster|replica|outputs|alarms?( [a-z-]+)?)$/

/** Messages in which only numbers and times vary. */
const plainMessages = [
  /^(it is valid|no limit|it runs and accepts clients|there is a link to every other node)$/,
  /^no configuration file was read; the flags and variables are valid$/,
  /^no broker with the REST API enabled is using this data directory$/,
  /^the limit of this shell allows [\d,]+ connections$/,
  /^(memory\.limitBytes is [\d.]+ [KMGT]?i?B, but )?(only )?[\d.]+ [KMGT]?i?B are (available|free)$/,
  /^a durable write takes [\d.]+ ms$/,
  /^it is [\d:.TZ -]+(, but the data directory has files that are \d+ s newer)?$/,
  /^(none is|[\d,]+ sessions?) offline for more than \d+ days$/,
]

export function bundledFinding({ level, subject, message, redacted }: Finding, hash: Hash): object {
  const isPlain = plainMessages.some((pattern) => pattern.test(message))
  return {
    level,
    subject: subjects.test(subject) ? subject : hash(subject),
    message: redacted ?? (isPlain ? message : '(omitted)'),
  }
}

/** Labels whose values are words of the broker, with the metrics that have them. */
const plainLabels = new Map<string, RegExp>([
  ['le', /_bucket$/],
  ['version', /^godwit_build_info$/],
  ['kind', /^godwit_alarms$/],
  ['result', /^godwit_published_messages_total$/],
  ['reason', /^godwit_((cluster_)?dropped_messages|refused_connections|refused_requests)_total$/],
  ['source', /^godwit_denied_log_ins_total$/],
  ['purpose', /^godwit_held_bytes$/],
  ['state', /^godwit_(replica_state|cluster_nodes)$/],
  ['direction', /^godwit_cluster_handovers_total$/],
])

/** A line of `/metrics`, with hashes for the values of other labels. Nothing for a comment. */
export function bundledSample(line: string, hash: Hash): readonly string[] {
  const [, metric, labels = '', value] = /^(\w+)(?:\{(.*)\})? ([\d.e+-]+|[+-]Inf|Na[Nn])$/s.exec(line) ?? []
  if (metric === undefined) return []
  const pairs = [...labels.matchAll(/(\w+)=("(?:[^"\\]|\\.)*")/gs)].map(([, label = '', quoted = '']) => {
    if (plainLabels.get(label)?.test(metric)) return `${label}=${quoted}`
    const text = quoted.slice(1, -1).replace(/\\(.)/gs, (_, char: string) => (char === 'n' ? '\n' : char))
    return `${label}="${hash(text)}"`
  })
  return [`${metric}${pairs.length > 0 ? `{${pairs.join(',')}}` : ''} ${value}`]
}

/** The keys of the schema, as patterns that capture the name in a key such as `queues.NAME.maxBytes`. */
const keys = [...keysOf()].map(({ key, schema }) => ({
  pattern: new RegExp(`^${RegExp.escape(key).replaceAll('\\[\\]', '\\.\\d+').replace('NAME', '(.+?)')}$`, 'ds'),
  choices: 'enum' in schema ? (schema.enum as readonly unknown[]) : [],
}))

/** Numbers, flags and choices are copied. Of other values, the bundle only says that they are set. */
export function bundledSetting({ key, value, source }: Setting, hash: Hash): readonly object[] {
  // There may be many thousands of them.
  if (/^(permissions|tenants)\b/.test(key)) return []
  const known = keys.find(({ pattern }) => pattern.test(key))
  if (known === undefined) return []
  const name = known.pattern.exec(key)!.indices![1]
  const isPlain = typeof value === 'number' || typeof value === 'boolean' || known.choices.includes(value)
  return [
    {
      key: name ? key.slice(0, name[0]) + hash(key.slice(...name)) + key.slice(name[1]) : key,
      value: isPlain ? value : /^listeners\.\d+\.url$/.test(key) ? listenerText(String(value), hash) : '(set)',
      isDefault: source === 'default',
    },
  ]
}

function listenerText(url: string, hash: Hash): string {
  const address = parseAddress(url)
  if (typeof address === 'string') return '(set)'
  const { transport, host, port } = address
  if (transport === 'unix') return `unix://${hash(address.path)}`
  const isGeneral = isLoopback(host) || host === '0.0.0.0' || host === '::'
  return `${transport}://${isGeneral ? host.replace(/.*:.*/, '[$&]') : hash(host)}:${port}`
}
