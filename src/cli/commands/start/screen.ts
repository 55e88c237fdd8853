import { dashboardUrl } from '../../../admin/dashboard/link.ts'
import { hostPortText } from '../../../config/host-port.ts'
import { isLoopback, parseAddress, type ListenAddress } from '../../../config/listener.ts'
import type { RunningNode } from '../../../node.ts'
import { version } from '../../../version.ts'
import { shellWord } from '../../support/terminal.ts'

export interface StartInfo {
  /** With the actual ports. */
  readonly urls: readonly string[]
  /** Data directory; undefined: in memory only. */
  readonly data: string | undefined
  /** With the general durability class, which may be one that does not wait for the database. */
  readonly replica?: { readonly url: string; readonly schema: string; readonly durability: string } | undefined
  /** URL of the admin listener. */
  readonly admin: string | undefined
  /** Its address behind a proxy. */
  readonly publicUrl?: string | undefined
  /** Log-in link. */
  readonly dashboard?: string | undefined
  readonly cluster: RunningNode['cluster']
  /** The configuration file. */
  readonly config?: string | undefined
  /** Certificate of the first TLS listener, for clients that do not know its authority. */
  readonly certificate: string | undefined
  /** Clients must log in. */
  readonly logIns: boolean
  /** There are permission rules, so the example cannot name a topic. */
  readonly rules: boolean
  /** Command that starts godwit. */
  readonly invocation: string
}

/** Text after the start of a node: addresses, data directory, and two commands to paste. */
export function startScreen(info: StartInfo): string {
  const { urls, data, replica, admin, dashboard, cluster, certificate, logIns, rules, invocation } = info
  const addresses = urls.map(parseAddress).filter((address) => typeof address !== 'string')
  const target = brokerFlags(addresses, certificate) + (logIns ? ' -u USER -P PASSWORD' : '')
  const lines = [
    `godwit ${version}`,
    '',
    ...urls.map((url) => `  ${url}`),
    data === undefined ? '  data: in memory, nothing survives a restart' : `  data: ${data}`,
    ...(replica ? [`  replica: ${replica.url}, schema ${replica.schema}, durability ${replica.durability}`] : []),
    ...(admin === undefined ? [] : [`  admin: ${admin}`]),
    ...(admin === undefined ? [] : [`  dashboard: ${dashboard ?? withoutLink(info.publicUrl ?? admin, info)}`]),
    ...(cluster ? [`  cluster: node ${cluster.node} at ${cluster.address}`] : []),
    '',
    'Try it, in two other terminals:',
    `  ${invocation} sub ${target} -t ${rules ? 'TOPIC' : "'demo/#'"} -v`,
    `  ${invocation} pub ${target} -t ${rules ? 'TOPIC' : 'demo/hello'} -m hi`,
  ]
  if (addresses.every(({ host }) => isLoopback(host))) lines.push('', ...localOnlyHint(addresses, info))
  if (cluster) lines.push('', ...joinHints(cluster, info))
  return `${lines.join('\n')}\n\n`
}

/** How to let other machines connect. */
function localOnlyHint(addresses: readonly ListenAddress[], { logIns, cluster, invocation }: StartInfo): string[] {
  if (logIns)
    return [
      'Only this machine can connect. For other machines, add a tls:// listener on an address that they can reach.',
    ]
  const port = addresses.find(({ transport }) => transport === 'tcp')?.port ?? 1883
  const flags = `--listen tcp://0.0.0.0:${port} --allow-public`
  const hint = 'Only this machine can connect. To accept clients of other machines without a log-in:'
  // In a cluster only the flags: the complete command would start a single node in the same directory.
  return cluster ? [`${hint} ${flags}`] : [hint, `  ${invocation} start ${flags}`]
}

/** Commands that start further nodes. */
function joinHints(
  { address, directory }: NonNullable<StartInfo['cluster']>,
  { invocation, config }: StartInfo,
): string[] {
  // Without the file, the new node would have no log-ins.
  const file = config === undefined ? '' : ` --config ${shellWord(config)}`
  const rest = `--node NAME --cluster-listen HOST:PORT --listen URL --data DIR${file}`
  const join = `--join ${shellWord(address)}`
  if (directory === undefined)
    return [`Another node joins with ${join}; create tokens on the machine with the cluster directory.`]
  return [
    'Another node, on this machine:',
    `  ${invocation} start --cluster ${shellWord(directory)} ${join} ${rest}`,
    `On another one, with a token of "${invocation} cluster token --cluster ${shellWord(directory)}":`,
    `  ${invocation} start --join-token TOKEN ${join} ${rest}`,
  ]
}

const preferred = ['tcp', 'ws', 'tls', 'wss'] as const

// Flags with which pub and sub on this machine reach the broker. Their default host is 127.0.0.1.
function brokerFlags(addresses: readonly ListenAddress[], certificate: string | undefined): string {
  const transport = preferred.find((wanted) => addresses.some((address) => address.transport === wanted))
  const address = addresses.find((one) => one.transport === transport)
  if (!address) return addresses[0] ? `--unix ${shellWord(addresses[0].path)}` : ''
  const { port, path } = address
  // A listener on all addresses also accepts connections on loopback.
  const host = address.host === '0.0.0.0' ? '127.0.0.1' : address.host === '::' ? '::1' : address.host
  if (transport === 'tcp') return `${host === '127.0.0.1' ? '' : `-h ${host} `}-p ${port}`
  const scheme = transport === 'tls' ? 'mqtts' : transport
  const trust = certificate === undefined ? '' : ` --cafile ${shellWord(certificate)}`
  const url = `${scheme}://${hostPortText({ host, port })}${path}`
  return `-L ${shellWord(url)}${transport === 'ws' ? '' : trust}`
}

function withoutLink(admin: string, { data, invocation }: StartInfo): string {
  const how =
    data === undefined
      ? 'log in with an admin token'
      : `for a log-in link: ${invocation} dashboard --data ${shellWord(data)}`
  return `${dashboardUrl(admin)} (${how})`
}
