import {
  closeSync,
  existsSync,
  fdatasyncSync,
  lstatSync,
  openSync,
  readdirSync,
  rmSync,
  statfsSync,
  statSync,
  writeSync,
} from 'node:fs'
import { createServer } from 'node:net'
import { join } from 'node:path'
import type { Config } from '../../config/config.ts'
import { attempt } from '../../platform/attempt.ts'
import { isReadableByOthers } from '../../platform/files/file-access.ts'
import { availableMemory } from '../../platform/memory.ts'
import { listening } from '../../platform/net/sockets.ts'
import { maxSockets } from '../../platform/process.ts'
import { bytesText, countText } from '../text.ts'
import { ok, warning, type Finding } from './finding.ts'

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
  const isStored = config === undefined || config.store !== undefined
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
  const advice = 'lower memory.limitBytes, or leave it out: the default fits the machine'
  return warning('memory', `memory.limitBytes is ${bytesText(limitBytes)}, but only ${message}`, advice)
}

function disk(data: string): readonly Finding[] {
  const subject = 'disk'
  if (!existsSync(data)) return [ok(subject, `${data} does not exist yet; the first start creates it`)]
  const findings: Finding[] = []
  const readable = `other users of this machine can open ${data}, which contains messages`
  if (isReadableByOthers(statSync(data))) findings.push(warning('permissions', readable, `chmod 700 ${data}`))
  const { bavail, bsize } = statfsSync(data)
  const free = `${bytesText(bavail * bsize)} are free`
  if (bavail * bsize >= minFreeBytes) findings.push(ok(subject, free))
  else findings.push(warning(subject, `only ${free}`, 'free some space, or use a larger volume'))
  try {
    findings.push(syncing(syncMs(data)))
  } catch (fault) {
    const advice = `run this command as the user of the broker, or make ${data} writable for it`
    findings.push({ level: 'error', subject, message: `cannot write to it: ${(fault as Error).message}`, advice })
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

async function port({ url, host, port: number }: Config['listeners'][number]): Promise<Finding> {
  const server = createServer()
  try {
    await listening(server, { host, port: number })
  } catch (fault) {
    const { code, message } = fault as NodeJS.ErrnoException
    const why = code === 'EADDRINUSE' ? `another program uses that of ${url}` : `cannot listen on ${url}: ${message}`
    return {
      level: 'error',
      subject: 'port',
      message: why,
      advice: 'stop the other program, or choose another port or address',
    }
  }
  await new Promise((resolve) => server.close(resolve))
  return ok('port', `that of ${url} is free`)
}
