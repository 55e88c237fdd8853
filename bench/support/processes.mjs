// Child processes that are pinned to a core, temporary folders, and free ports. Processes and folders are removed when the benchmark
// ends.
import { spawn, spawnSync } from 'node:child_process'
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync } from 'node:fs'
import net from 'node:net'
import os from 'node:os'
import path from 'node:path'

/** Each child, with the signal that it gets when this process exits. */
const children = new Map()
const folders = new Set()
const longestStartMs = 15_000
const longestEndMs = 3000

/** The broker and the load generator each need a core. */
export const canPin = os.availableParallelism() >= 2 && isOnPath('taskset')

export function isOnPath(program) {
  return spawnSync('sh', ['-c', `command -v ${program}`]).status === 0
}

/** @param core the core that the process is pinned to; undefined: any core */
export function pinned(core, [program, ...args]) {
  return canPin && core !== undefined ? ['taskset', ['-c', String(core), program, ...args]] : [program, args]
}

function launch(core, command, options, lastSignal) {
  const child = spawn(...pinned(core, command), options)
  children.set(child, lastSignal)
  const ended = new Promise((resolve) => {
    child.on('error', (error) => resolve(error.message))
    child.on('exit', (code, signal) => resolve(signal ?? code))
  }).finally(() => children.delete(child))
  return { child, ended }
}

/** Starts a server, and waits until it accepts connections. `stop(signal, endMs)` ends it and returns its exit code or signal. */
export async function startServer(core, command, port, folder, atMostMs = longestStartMs, env = {}) {
  const stdio = ['ignore', 'ignore', 'pipe']
  const { child, ended } = launch(core, command, { cwd: folder, stdio, env: { ...process.env, ...env } }, 'SIGKILL')
  let complaint = ''
  child.stderr.on('data', (text) => (complaint = (complaint + text).slice(-2000)))
  let alive = true
  void ended.then(() => (alive = false))
  const deadline = Date.now() + atMostMs
  while (!(await connects(port))) {
    if (alive && Date.now() < deadline) continue
    child.kill('SIGKILL')
    throw new Error(
      `${path.basename(command[0])} does not listen on port ${port}: ${complaint.trim().split('\n').at(-1) || (await ended)}`,
    )
  }
  return {
    pid: child.pid,
    isAlive: () => alive,
    /** The last part of its stderr. */
    log: () => complaint,
    stop: async (signal = 'SIGTERM', endMs = longestEndMs) => {
      child.kill(signal)
      const timer = setTimeout(() => child.kill('SIGKILL'), endMs)
      const code = await ended
      clearTimeout(timer)
      return code
    },
  }
}

/** Runs a program until it exits, but kills it after `seconds`. @returns its output, and its exit code, signal or 'a timeout' */
export async function runToEnd(core, command, seconds, env = {}, onOutput = () => {}) {
  const { child, ended } = launch(
    core,
    command,
    {
      stdio: ['ignore', 'pipe', 'pipe'],
      env: { ...process.env, ...env },
    },
    'SIGTERM',
  )
  const written = { stdout: '', stderr: '' }
  for (const name of ['stdout', 'stderr']) child[name].on('data', (text) => (written[name] += text))
  for (const name of ['stdout', 'stderr']) child[name].on('data', onOutput)
  let isLate = false
  let timer = setTimeout(() => {
    isLate = true
    // SIGTERM lets a benchmark end its own children.
    child.kill('SIGTERM')
    timer = setTimeout(() => child.kill('SIGKILL'), longestEndMs)
  }, seconds * 1000)
  const code = await ended
  clearTimeout(timer)
  return { code: isLate ? 'a timeout' : code, ...written }
}

function connects(port) {
  return new Promise((resolve) => {
    const socket = net.connect(port, '127.0.0.1')
    socket.on('connect', () => resolve(true))
    socket.on('error', () => setTimeout(resolve, 10, false))
    socket.on('connect', () => socket.destroy())
  })
}

/** Sends a CONNECT, and waits for the CONNACK. */
export function connack(port) {
  return new Promise((resolve, reject) => {
    const socket = net.connect(port, '127.0.0.1')
    socket.on('connect', () => socket.write(Buffer.from('\x10\x11\0\x04MQTT\x04\x02\0\x3c\0\x05ready', 'latin1')))
    socket.on('data', (bytes) => {
      if (bytes[0] !== 0x20 || bytes[3] !== 0) reject(new Error('CONNECT was refused'))
      resolve()
      socket.destroy()
    })
    socket.on('error', reject)
    socket.on('close', () => reject(new Error('no CONNACK')))
  })
}

/** Opens all ports before it closes the first, so that they differ. */
export async function freePorts(count) {
  const servers = Array.from({ length: count }, () => net.createServer())
  await Promise.all(servers.map((server) => new Promise((resolve) => server.listen(0, '127.0.0.1', resolve))))
  const ports = servers.map((server) => server.address().port)
  await Promise.all(servers.map((server) => new Promise((resolve) => server.close(resolve))))
  return ports
}

export function temporaryFolder() {
  const folder = mkdtempSync(path.join(os.tmpdir(), 'godwit-bench-'))
  folders.add(folder)
  return folder
}

export function removeFolder(folder) {
  rmSync(folder, { recursive: true, force: true })
  folders.delete(folder)
}

/** A running broker may delete a file between the listing and the query of its size. */
export function folderBytes(root) {
  const bytesOf = (name) => statSync(path.join(root, name), { throwIfNoEntry: false })?.size ?? 0
  return readdirSync(root, { recursive: true }).reduce((sum, name) => sum + bytesOf(name), 0)
}

/** Resident memory of a process: total, peak, anonymous, and mapped files. undefined without /proc. */
export function memoryOf(pid) {
  const text = fileOf(pid, 'status')
  if (text === undefined) return undefined
  const bytes = (name) => Number(new RegExp(`^${name}:\\s+(\\d+) kB`, 'm').exec(text)?.[1]) * 1024
  const [residentBytes, peakBytes] = [bytes('VmRSS'), bytes('VmHWM')]
  return { residentBytes, peakBytes, anonymousBytes: bytes('RssAnon'), fileBytes: bytes('RssFile') }
}

/** Bytes that a process has caused to be written to disk, in whole pages. */
export function writtenBytes(pid) {
  return Number(/^write_bytes: (\d+)/m.exec(fileOf(pid, 'io') ?? '')?.[1])
}

/** CPU time of all threads of a process in nanoseconds. NaN without /proc. */
export function processorNs(pid) {
  try {
    return readdirSync(`/proc/${pid}/task`).reduce((sum, task) => {
      return sum + Number(fileOf(pid, `task/${task}/schedstat`)?.split(' ')[0])
    }, 0)
  } catch {
    return NaN
  }
}

/** CPU time of the main thread of a process in nanoseconds. */
export function mainThreadNs(pid) {
  return Number(fileOf(pid, 'schedstat')?.split(' ')[0])
}

/** CPU time of the children of this process that have ended, in nanoseconds. Linux reports it in steps of 10 ms. */
export function endedChildrenNs() {
  // The fields cutime and cstime. The program's name comes before them, and can contain spaces.
  const [user, system] = fileOf('self', 'stat').split(') ').at(-1).split(' ').slice(13)
  return (Number(user) + Number(system)) * 1e7
}

function fileOf(pid, name) {
  try {
    return readFileSync(`/proc/${pid}/${name}`, 'utf8')
  } catch {
    return undefined
  }
}

process.on('exit', () => {
  for (const [child, signal] of children) child.kill(signal)
  for (const folder of folders) removeFolder(folder)
})
for (const [signal, code] of [
  ['SIGINT', 130],
  ['SIGTERM', 143],
])
  process.on(signal, () => process.exit(code))
