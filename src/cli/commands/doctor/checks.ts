import {
  closeSync,
  existsSync,
  fdatasyncSync,
  lstatSync,
  openSync,
  readdirSync,
  rmSync,
  statSync,
  writeSync,
} from 'node:fs'
import { join } from 'node:path'
import { isUnreachable } from '../../../admin/cluster/control.ts'
import { alarmsOf } from '../../../admin/api/alarm-kinds.ts'
import type { ClusterStatus } from '../../../admin/api/cluster.ts'
import { allOf, api } from '../../../admin/api/index.ts'
import type { BrokerStatus } from '../../../admin/api/status.ts'
import type { Config } from '../../../node/config/config.ts'
import { firstProblems, type Problem } from '../../../node/config/problem.ts'
import { attempt } from '../../../base/util/attempt.ts'
import { isReadableByOthers } from '../../../base/platform/files/file-access.ts'
import { availableMemory } from '../../../base/platform/process/memory.ts'
import { socketPathFault } from '../../../base/platform/net/unix-socket.ts'
import { tryListening } from '../../../base/platform/net/sockets.ts'
import { volumeOf } from '../../../base/platform/files/volume.ts'
import { maxSockets } from '../../../base/platform/process/process.ts'
import { TlsContexts } from '../../../base/platform/tls/contexts.ts'
import { dayMs } from '../../../base/util/units.ts'
import type { AdminClient } from '../../support/admin/client.ts'
import { checkNamedFiles } from '../config/check.ts'
import { warningsOf } from '../replica/status.ts'
import { bytesText, countText, plural } from '../../support/text.ts'

/** The result of a check. */
export interface Finding {
  readonly level: 'ok' | 'warning' | 'error'
  /** What was checked: `disk`. */
  readonly subject: string
  readonly message: string
  /** What to do. */
  readonly advice?: string
  /** The text for the support bundle, without names and secrets. Without it, see `bundledFinding`. */
  readonly redacted?: string
}

export function ok(subject: string, message: string): Finding {
  return { level: 'ok', subject, message }
}

export function warning(subject: string, message: string, advice: string): Finding {
  return { level: 'warning', subject, message, advice }
}

function failure(subject: string, message: string, advice: string): Finding {
  return { level: 'error', subject, message, advice }
}

const warningDays = 21

/** Checks the configuration, the files that it names, and its certificates. */
export async function configurationFindings(config: Config): Promise<readonly Finding[]> {
  const { problems, warnings } = await checkNamedFiles(config)
  const findings = [problems.length > 0 ? problemsFinding(problems) : validFinding(config)]
  if (warnings.length > 0)
    findings.push({
      ...problemsFinding(warnings),
      level: 'warning',
      advice: 'fix these warnings; they do not prevent the broker from starting',
    })
  for (const { url, tls } of config.listeners) {
    const contexts = tls && (await TlsContexts.open(tls, Date.now()).catch(() => undefined))
    if (contexts?.settings.cert) findings.push(expiry(url, contexts.expiresMs))
  }
  return findings
}

function validFinding({ file }: Config): Finding {
  if (file) return ok('configuration', 'it is valid')
  const message = 'no configuration file was read; the flags and variables are valid'
  return warning('configuration', message, 'if the broker has one, specify it with --config FILE')
}

/** The messages quote values, which may be secrets, so the support bundle gets only the positions. */
export function problemsFinding(problems: readonly Problem[]): Finding {
  const places = problems.map(({ line, column }) =>
    line === undefined ? 'a flag, variable or file' : `${line}:${column}`,
  )
  return {
    level: 'error',
    subject: 'configuration',
    message: firstProblems(problems).join('; '),
    advice: 'fix these errors; godwit config check also lists them',
    redacted: `errors at ${places.slice(0, 20).join(', ')}`,
  }
}

export function expiry(url: string, expiresMs: number): Finding {
  const days = Math.floor((expiresMs - Date.now()) / dayMs)
  const date = new Date(expiresMs).toISOString().slice(0, 10)
  const message = `the certificate for ${url} ${days < 0 ? 'expired' : 'expires'} on ${date}`
  if (days >= warningDays) return ok('certificate', message)
  return (days < 0 ? failure : warning)('certificate', message, 'replace the file, then run godwit config reload')
}

const minSockets = 8192
const minMemoryBytes = 256 * 2 ** 20
const minFreeBytes = 2 * 2 ** 30
const slowSyncMs = 20
/** Clocks of file systems may differ a little. */
const clockToleranceMs = 60_000

/**
 * Checks the limits, memory, disk, clock and ports of this machine.
 * @param config undefined: it cannot be loaded
 * @param isRunning a node uses the data directory, and so the ports
 */
export async function machineFindings(
  config: Config | undefined,
  data: string,
  isRunning: boolean,
): Promise<readonly Finding[]> {
  // Without the configuration, a missing directory is probably not the one that the broker uses.
  const isStored = config === undefined ? existsSync(data) : config.store !== undefined
  return [
    openFiles(maxSockets()),
    memory(config?.memory?.limitBytes),
    ...(isStored ? disk(data) : []),
    clock(data, Date.now()),
    ...(isRunning || !config ? [] : await Promise.all(config.listeners.map(port))),
  ]
}

export function openFiles(sockets: number): Finding {
  const subject = 'open files'
  if (sockets === Infinity) return ok(subject, 'no limit')
  const message = `the limit of this shell allows ${countText(sockets)} connections`
  if (sockets >= minSockets) return ok(subject, message)
  return warning(subject, message, 'for more clients: ulimit -n 65536, or LimitNOFILE= in systemd')
}

export function memory(limitBytes: number | undefined, available = availableMemory().bytes): Finding {
  const message = `${bytesText(available)} are available`
  if (available < minMemoryBytes)
    return warning('memory', message, `give the broker at least ${bytesText(minMemoryBytes)}`)
  if (limitBytes === undefined || limitBytes <= available) return ok('memory', message)
  const advice = 'lower memory.limitBytes, or omit it: the default fits the machine'
  return warning('memory', `memory.limitBytes is ${bytesText(limitBytes)}, but only ${message}`, advice)
}

function disk(data: string): readonly Finding[] {
  const subject = 'disk'
  const freeSpace = 'free some space, or use a larger volume'
  if (!existsSync(data)) return [ok(subject, `${data} does not exist yet; the first start creates it`)]
  const findings: Finding[] = []
  const readable = `other users of this machine can open ${data}, which contains messages`
  if (isReadableByOthers(statSync(data))) findings.push(warning('permissions', readable, `chmod 700 ${data}`))
  const { freeBytes } = volumeOf(data)
  const free = `${bytesText(freeBytes)} are free`
  if (freeBytes >= minFreeBytes) findings.push(ok(subject, free))
  else findings.push(warning(subject, `only ${free}`, freeSpace))
  try {
    findings.push(syncing(syncMs(data)))
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException
    const isFull = code === 'ENOSPC' || code === 'EDQUOT'
    const advice = isFull ? freeSpace : `run this command as the broker's user, or make ${data} writable for it`
    findings.push(failure(subject, `cannot write to it: ${message}`, advice))
  }
  return findings
}

export function syncing(ms: number): Finding {
  const message = `a durable write takes ${ms.toFixed(1)} ms`
  if (ms < slowSyncMs) return ok('disk', message)
  const advice = 'use an SSD, or durability: os if a power failure may lose the last messages'
  return warning('disk', message, advice)
}

/** Median time of writing and syncing 4 KiB. */
function syncMs(data: string): number {
  const file = join(data, `doctor-${process.pid}.tmp`)
  const descriptor = openSync(file, 'wx', 0o600)
  try {
    const page = Buffer.alloc(4096)
    const times = Array.from({ length: 9 }, (_, at) => {
      const startMs = performance.now()
      writeSync(descriptor, page, 0, page.length, at * page.length)
      fdatasyncSync(descriptor)
      return performance.now() - startMs
    })
    return times.sort((a, b) => a - b)[4]!
  } finally {
    closeSync(descriptor)
    rmSync(file)
  }
}

/** Detects a clock that was set back by modification times in the future. */
export function clock(data: string, nowMs: number): Finding {
  const subject = 'clock'
  const aheadMs = latestChangeMs(data) - nowMs
  const now = new Date(nowMs).toISOString()
  if (aheadMs < clockToleranceMs) return ok(subject, `it is ${now}`)
  const message = `it is ${now}, but the data directory has files that are ${Math.round(aheadMs / 1000)} s newer`
  return warning(
    subject,
    message,
    'synchronise the clock, for example with chrony: certificates and expiry depend on it',
  )
}

/** 0 if the directory is missing or cannot be read, which the check of the disk reports. */
function latestChangeMs(data: string): number {
  return attempt(() => Math.max(0, ...readdirSync(data).map((name) => lstatSync(join(data, name)).mtimeMs))) ?? 0
}

async function socketPath(url: string, path: string): Promise<Finding> {
  const fault = await socketPathFault(path).catch((error: Error) => error.message)
  if (fault === undefined) return ok('port', `${url} is free`)
  return failure('port', `cannot listen on ${url}: ${fault}`, 'remove the cause, or choose another path')
}

async function port({ url, transport, path, host, port: number }: Config['listeners'][number]): Promise<Finding> {
  if (transport === 'unix') return socketPath(url, path)
  try {
    await tryListening(host, number)
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException
    const why =
      code === 'EADDRINUSE' ? `another process is using the port of ${url}` : `cannot listen on ${url}: ${message}`
    return failure('port', why, 'stop the other process, or choose another port or address')
  }
  return ok('port', `the port of ${url} is free`)
}

const orphanedDays = 30

/** Checks a running node: its sessions, its links to other nodes, and the alarms of all nodes. */
export async function nodeFindings(client: AdminClient): Promise<readonly Finding[]> {
  const { nodes, state, copies } = await client.call(api.cluster.status, {})
  const offline = { state: 'offline', offlineSeconds: orphanedDays * 86_400, limit: 1 } as const
  const { total } = await client.call(api.sessions.list, offline)
  const running =
    state === 'serving'
      ? ok('node', 'it runs and accepts clients')
      : warning('node', `it is ${state}`, 'restart it when it has exited')
  const away = `offline for more than ${orphanedDays} days`
  const removal = `godwit sessions rm --offline-for ${orphanedDays}d, first with --dry-run`
  const orphaned =
    total === 0
      ? ok('sessions', `none is ${away}`)
      : warning('sessions', `${plural(total, 'session')} ${away}`, removal)
  const status = await client.call(api.diagnostics.status, {})
  const database = warningsOf(await client.call(api.replica.status, {}))
  const replica = database.map(({ message, advice }) => warning('replica', message, advice))
  const cluster = nodes.length > 1 ? links(nodes, copies) : []
  const hasOutputs = status.nodes.some((node) => node.outputs)
  return [
    running,
    orphaned,
    ...cluster,
    ...replica,
    ...(await quorumQueues(client)),
    ...(hasOutputs ? await outputs(client) : []),
    ...alarms(status),
  ]
}

/** An application that declares a quorum queue expects it to survive the loss of a node. */
async function quorumQueues(client: AdminClient): Promise<readonly Finding[]> {
  const queues = await allOf((page) => client.call(api.queues.list, page))
  const count = queues.filter(({ hasOneCopy }) => hasOneCopy).length
  if (count === 0) return []
  const message = `there is only one copy of ${plural(count, 'quorum queue')}, which is lost with the disk of its node`
  return [warning('queues', message, 'configure a replica on each node; godwit queues ls shows the queues')]
}

/** The states that raise no alarm, or none yet. */
async function outputs(client: AdminClient): Promise<readonly Finding[]> {
  const { items } = await client.call(api.outputs.list, { limit: 1000 })
  const finding = (text: string, name: string, level: Finding['level'], advice?: string): Finding => ({
    level,
    subject: 'outputs',
    message: `${name} ${text}`,
    redacted: text.split(':', 1)[0]!,
    ...(advice !== undefined && { advice }),
  })
  return items.flatMap(({ name, state, lagMessages, lastError = 'no response yet' }) => {
    const text = `is ${state}, with a lag of ${plural(lagMessages, 'message')}`
    if (state === 'running') return finding(text, name, 'ok')
    if (state === 'paused') return finding(text, name, 'warning', `godwit outputs resume ${name}`)
    if (state === 'blocked' || state === 'degraded' || state === 'removed') return []
    return finding(`${text}: ${lastError}`, name, 'warning', 'start its target, or check the network')
  })
}

function alarms(status: BrokerStatus): readonly Finding[] {
  const active = alarmsOf(status)
  if (active.length === 0) return [ok('alarms', 'no active alarms')]
  const isCluster = status.nodes.length > 1
  return active.map(({ alarm, severity, node, text, summary, reason, remedy }) => ({
    level: severity === 'critical' ? 'error' : 'warning',
    subject: `alarm ${alarm}`,
    message: isCluster ? `on node ${node}: ${text}` : text,
    redacted: reason === undefined ? summary : `${summary} (${reason})`,
    ...(remedy !== undefined && { advice: remedy }),
  }))
}

export function links(nodes: ClusterStatus['nodes'], copies: ClusterStatus['copies'] = []): readonly Finding[] {
  const lost = nodes.filter(isUnreachable)
  if (lost.length === 0) return [ok('cluster', 'there is a link to every other node')]
  return lost.map(({ node, address, state, linkFault }) => ({
    level: 'error',
    subject: 'cluster',
    message: `no link to node ${node} at ${address} (${state})${linkFault ? `: ${linkFault.text}` : ''}`,
    advice:
      linkFault?.remedy ??
      copies.find((copy) => copy.node === node)?.remedy ??
      `start it, or check the network; if it will not come back: godwit cluster evict ${node}`,
  }))
}
