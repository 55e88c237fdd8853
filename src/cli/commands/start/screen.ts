import { pastedArgument } from '../../../base/message/pasted-argument.ts'
import { browserUrl, dashboardUrl } from '../../../admin/dashboard/link.ts'
import type { Config } from '../../../node/config/config.ts'
import { hostPortText } from '../../../base/util/host-port.ts'
import { isLoopback, parseAddress, type ListenAddress } from '../../../node/config/listener.ts'
import { allowAllLine } from '../../../node/config/open-access.ts'
import { protocolNameOf } from '../../../node/config/protocols.ts'
import type { RunningNode } from '../../../node/node.ts'
import { isContainerLog } from '../../../base/platform/process/container-log.ts'
import { version } from '../../../base/version.ts'
import type { Io } from '../../support/io.ts'
import { shellWord } from '../../support/text.ts'
import type { StartWith } from './command-line.ts'

/** Text after the start of a node: addresses, data directory, and two commands to paste. */
export function startScreen(node: RunningNode, config: Config, io: Io, startWith: StartWith): string {
  const { data, admin, cluster } = node
  const { replica, auth, listenerAuth } = config
  const { invocation } = io
  const urls = node.listeners.map(({ url }) => url)
  // The example names the certificate, because clients may not know its authority.
  const certificate = config.listeners.find(({ tls }) => tls?.cert)?.tls?.cert?.file
  const logIns = auth !== undefined || listenerAuth !== undefined
  // With permission rules, the example cannot name a topic.
  const rules = config.permissions !== undefined || [auth, ...(listenerAuth?.values() ?? [])].some((one) => one?.acl)
  const needsRules = config.file !== undefined && !config.file.converted && !rules && !config.allowsAll
  const addresses = urls.map(parseAddress).filter((address) => typeof address !== 'string')
  // A listener for a proxy refuses clients that connect directly.
  const proxied = config.listeners.flatMap(({ proxy, port }) => (proxy ? port : []))
  // pub and sub cannot use a pre-shared key.
  const withoutKey = addresses.filter((_, at) => !config.listeners[at]?.tls?.psk || config.listeners[at].tls.cert)
  const ofMqtt = withoutKey.filter((address) => isForMqtt(address) && !proxied.includes(address.port))
  const user = pastedArgument(config.firstUser?.name) ?? 'USER'
  const target = brokerFlags(ofMqtt, certificate) + (logIns ? ` -u ${user} -P PASSWORD` : '')
  const lines = [
    `godwit ${version}`,
    '',
    ...urls.map((url) => `  ${url}`),
    data === undefined ? '  data: in memory, nothing survives a restart' : `  data: ${data}`,
    ...(replica ? [`  replica: ${replica.url}, schema ${replica.schema}, durability ${config.durability}`] : []),
    ...(admin === undefined ? [] : [`  admin: ${admin}`]),
    ...(admin === undefined ? [] : [`  dashboard: ${dashboardText(browserUrl(admin, config.admin), node, io)}`]),
    ...(cluster ? [`  cluster: node ${cluster.node} at ${cluster.address}`] : []),
  ]
  if (ofMqtt.length > 0)
    lines.push(
      '',
      'Try it, in two other terminals:',
      `  ${invocation} sub ${target} -t ${rules ? 'TOPIC' : "'demo/#'"} -v`,
      `  ${invocation} pub ${target} -t ${rules ? 'TOPIC' : 'demo/hello'} -m hi`,
    )
  if (proxied.length === 0 && addresses.every(({ host }) => isLoopback(host)))
    lines.push('', ...localOnlyHint(addresses, logIns, needsRules, node, startWith))
  if (cluster) lines.push('', ...joinHints(cluster, config.file?.name, io))
  return `${lines.join('\n')}\n\n`
}

function isForMqtt(address: ListenAddress): boolean {
  return protocolNameOf(address) === 'mqtt'
}

/** How to let other machines connect. */
function localOnlyHint(
  addresses: readonly ListenAddress[],
  logIns: boolean,
  needsRules: boolean,
  node: RunningNode,
  startWith: StartWith,
): string[] {
  if (logIns)
    return [
      'Only this machine can connect. For other machines, add a tls:// listener on an address that they can reach.',
    ]
  const hint = 'Only this machine can connect. To accept clients from other machines without authentication:'
  if (needsRules)
    return [
      hint,
      `  listen on an address that they can reach, add --allow-public, and add rules or "${allowAllLine}" to the file`,
    ]
  // --listen replaces all listeners.
  if (addresses.length > 1 || addresses.some((one) => !isForMqtt(one) || one.transport !== 'tcp'))
    return [hint, '  listen on an address that they can reach, and add --allow-public']
  const url = `tcp://0.0.0.0:${addresses[0]?.port ?? 1883}`
  // In a cluster only the flags: the complete commands that follow are for other nodes.
  return node.cluster
    ? [`${hint} --listen ${url} --allow-public`]
    : [hint, `  ${startWith({ listen: [url], allowPublic: true })}`]
}

/** Commands that start further nodes. */
function joinHints(
  { address, directory }: NonNullable<RunningNode['cluster']>,
  config: string | undefined,
  { invocation }: Io,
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
    `On another machine, with a token from "${invocation} cluster token --cluster ${shellWord(directory)}":`,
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

function dashboardText(admin: string, node: RunningNode, { stdout, invocation, env }: Io): string {
  // systemd and Docker record the output of a service, and whoever reads the link can log in.
  // Docker does so even for a terminal. Only godwit's image sets the variable.
  const isLogged = Boolean(env['GODWIT_DEFAULT_DATA']) || (stdout.fd !== undefined && isContainerLog(stdout.fd))
  if (stdout.isTTY === true && !isLogged) return node.dashboardLink()!
  const { data } = node
  const how =
    data === undefined
      ? 'log in with an API token'
      : `for a login link: ${invocation} dashboard --data ${shellWord(data)}`
  return `${dashboardUrl(admin)} (${how})`
}
