import { Command } from 'commander'
import { inSlices } from '../access/steps.ts'
import { durabilityClass } from '../broker/durability.ts'
import type { Config } from '../config/config.ts'
import { addressUrl } from '../config/listener.ts'
import type { Flags } from '../config/overrides.ts'
import type { Log } from '../host.ts'
import type { ConfigurationSource } from '../node/reloads.ts'
import { clock } from '../platform/host.ts'
import { availableMemory } from '../platform/memory.ts'
import { growYoungGeneration } from '../platform/process.ts'
import { dataFault } from './data-fault.ts'
import { configFlags } from './config-flags.ts'
import { CliError, Exit, type Io, type Signal } from './io.ts'
import { readTextFile, readTextPieces } from './read-file.ts'
import { startScreen } from './screen.ts'
import { escapeControls, shellWord } from './terminal.ts'

/** `godwit start`: runs a node until a signal ends it. */
export function startCommand(io: Io): Command {
  return configFlags(new Command('start').description('run a broker'))
    .addHelpText('after', startHelp)
    .action((flags: Flags) => start(flags, io))
}

const startHelp = `
Options override environment variables, and variables override the configuration file. The variables are GODWIT_LISTEN
(separate addresses with commas), GODWIT_DATA, GODWIT_CONFIG, GODWIT_LOG_LEVEL, GODWIT_ALLOW_PUBLIC, GODWIT_DURABILITY,
GODWIT_OVERFLOW, GODWIT_REPLICA, and for keys like limits.packetBytes GODWIT_LIMITS_PACKET_BYTES.

SIGTERM or SIGINT disconnects the clients and stops the broker; a second signal stops it at once. SIGHUP reads the
configuration again.`

async function start(flags: Flags, io: Io): Promise<void> {
  // The broker takes 0.1 s to load, so other commands do not load it.
  const [{ loadConfig, readConfig }, { settingsOf }, { createLog, createLogLevels }, { startNode }] = await Promise.all(
    [import('../config/config.ts'), import('../config/settings.ts'), import('./log.ts'), import('../node.ts')],
  )
  const memory = availableMemory()
  const sources = { flags, env: io.env, readFile: readTextFile, readPieces: readTextPieces, memory }
  const config = loadConfig(sources)
  const log = createLog(config.logLevel, io.stderr)
  const logLevels = createLogLevels(log, config.logLevel)
  const configuration: ConfigurationSource = {
    read: (running) => inSlices(readConfig({ ...sources, running }), clock),
    settings: (loaded, withLines) => settingsOf(loaded, sources, withLines),
    applied: ({ logLevel }) => logLevels.configure(logLevel),
  }
  const options = { restored: growYoungGeneration(), configuration, logLevels }
  const node = await startNode(config, log, options).catch((fault: unknown) => {
    throw (
      dataFault(config.data, fault) ??
      identityFault(fault) ??
      replicaFault(fault, config) ??
      listenFault(fault, config, io.invocation)
    )
  })
  const stopped = untilSignal(io, log)
  const offReload = io.onSignal('SIGHUP', () => void node.configuration!.reloadBySignal())
  const urls = node.listeners.map(({ url }) => url)
  const { admin, cluster } = node
  // systemd and Docker record the output of a service, and whoever reads the link can log in.
  const isForPerson = io.stdout.isTTY === true || io.env.npm_lifecycle_event === 'start'
  const dashboard = isForPerson ? node.dashboardLink() : undefined
  const certificate = config.listeners.find(({ tls }) => tls)?.tls?.cert.file
  const { invocation } = io
  const logIns = config.auth !== undefined
  const rules = config.permissions !== undefined || config.auth?.acl !== undefined
  const replica = config.replica && { ...config.replica, durability: durabilityClass(config.durability, true) }
  io.stdout.write(
    startScreen({ urls, data: node.data, replica, admin, dashboard, cluster, certificate, logIns, rules, invocation }),
  )
  await Promise.race([stopped.first, node.failed, node.left])
  const closeFault = await node.drain().then(
    () => undefined,
    (fault: unknown) => fault,
  )
  log.info({}, 'stopped')
  // Removed last, because SIGHUP without a handler would end the process during the shutdown.
  offReload()
  stopped.off()
  // The disk may also have failed during the shutdown.
  const failed = await Promise.race([node.failed, Promise.resolve()])
  if (failed?.name === 'ReplicaError')
    throw new CliError(Exit.failure, `this broker was replaced: ${escapeControls(failed.message)}. ${afterReplacement}`)
  if (failed) throw new CliError(Exit.failure, `the disk has failed: ${failed.message}`)
  if (closeFault !== undefined) throw new CliError(Exit.failure, `not all data could be saved: ${textOf(closeFault)}`)
}

const afterReplacement = 'Start it again, unless another broker with the same node name and replica.schema is running'

function textOf(fault: unknown): string {
  return fault instanceof Error ? fault.message : String(fault)
}

/** Two SIGINTs within this time are one Ctrl-C: the terminal and npm both send it. */
const repeatedSigintMs = 500

// The first signal stops the broker in order, the second one at once.
function untilSignal(io: Io, log: Log): { readonly first: Promise<void>; off(): void } {
  let asked: { readonly signal: Signal; readonly atMs: number } | undefined
  let offs: (() => void)[] = []
  const first = new Promise<void>((resolve) => {
    const stop = (signal: Signal): void => {
      const atMs = performance.now()
      if (asked?.signal === 'SIGINT' && signal === 'SIGINT' && atMs - asked.atMs < repeatedSigintMs) return
      if (asked) return io.exit(signal === 'SIGINT' ? Exit.interrupted : Exit.failure)
      asked = { signal, atMs }
      log.info({ signal }, 'disconnecting the clients; a second signal stops the broker at once')
      resolve()
    }
    offs = [io.onSignal('SIGINT', () => stop('SIGINT')), io.onSignal('SIGTERM', () => stop('SIGTERM'))]
  })
  return { first, off: () => offs.forEach((off) => off()) }
}

/** Converts errors of secrets and certificates, by class name as in `dataFault`. */
function identityFault(fault: unknown): CliError | undefined {
  const { name, message } = fault as Error
  if (name === 'AdminTokenError' || name === 'ClusterIdentityError' || name === 'AuditError')
    return new CliError(Exit.data, message)
  return name === 'JoinError' ? new CliError(Exit.refused, message) : undefined
}

/** Not `Exit.data`: a service manager should try again, because the database may return. */
function replicaFault(fault: unknown, { replica }: Config): CliError | undefined {
  const { name, message } = fault as Error
  return name === 'ReplicaError' ? new CliError(Exit.failure, escapeControls(`${replica!.url}: ${message}`)) : undefined
}

const listenCauses = new Map([
  ['EACCES', 'ports below 1024 need special permission: choose a higher one'],
  ['EADDRNOTAVAIL', 'this machine has no such address'],
  ['ENOTFOUND', 'no such host'],
  ['EAI_AGAIN', 'the name server does not answer'],
])

/** Converts listener errors of `startNode` to a message that says what to do. */
function listenFault(fault: unknown, config: Config, invocation: string): unknown {
  const { url, code, cause } = fault as { url?: string; code?: string; cause?: unknown }
  if (url === undefined) return fault
  const known = listenCauses.get(code ?? '')
  const flag = url.startsWith('http:') ? '--admin' : url.startsWith('cluster:') ? '--cluster-listen' : undefined
  if (code === 'EADDRINUSE' && flag !== undefined)
    return new CliError(
      Exit.failure,
      `cannot listen on ${url}: another program has this port; choose another with ${flag} HOST:PORT`,
    )
  const why = code === 'EADDRINUSE' ? portTaken(url, config, invocation) : (known ?? (cause as Error).message)
  const isFile = (cause as Error).name === 'TlsFileError'
  return new CliError(isFile ? Exit.data : Exit.failure, `cannot listen on ${url}: ${why}`)
}

function portTaken(url: string, { listeners, allowPublic }: Config, invocation: string): string {
  const words = 'another program has this port. Stop it, or choose another port'
  // Flags cannot configure certificates, so there is no command to suggest.
  if (listeners.some(({ tls }) => tls)) return words
  const used = new Set(listeners.map(({ port }) => port))
  const others = listeners.map((listener) => {
    let { port } = listener
    if (listener.url === url) while (used.has(port)) port = (port % 65_535) + 1
    const path = listener.anyPath ? '' : listener.path
    return ` --listen ${shellWord(addressUrl({ ...listener, port, path }))}`
  })
  return `${words}: ${invocation} start${others.join('')}${allowPublic ? ' --allow-public' : ''}`
}
