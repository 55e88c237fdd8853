import { machine } from '../../../base/platform/machine.ts'
import type { Section } from './sections.ts'

/** The data directory is beside mosquitto.db, which stays as it is, so that Mosquitto can be started again. */
export function storageOf(global: Section): { durability: string; data?: string; mosquittoDb?: string } {
  const [location, file] = [global.get('persistence_location'), global.get('persistence_file')]
  const usesSqlite = global.get('persist_sqlite') !== undefined
  if (!usesSqlite && !global.get('persistence')?.flag()) {
    for (const line of [location, file]) line?.mark('ignored', 'nothing is stored without persistence true')
    return { durability: 'memory' }
  }
  const database = machine.absolute(machine.join(location?.value ?? '', file?.text() ?? 'mosquitto.db'))
  const data = machine.join(machine.dirname(database), 'godwit')
  return { durability: 'fsync', data, ...(!usesSqlite && { mosquittoDb: database }) }
}

/** Mosquitto never continues as root unless the file says so. */
export function userOf(global: Section): string | undefined {
  const byDefault = (): string => (machine.hasUser('mosquitto') ? 'mosquitto' : 'nobody')
  return global.get('user')?.text() ?? (machine.startedAsRoot ? byDefault() : undefined)
}

/** The most detailed level first. */
const levels = {
  debug: ['all', 'debug'],
  info: ['information', 'notice', 'subscribe', 'unsubscribe', 'websockets', 'internal'],
  warn: ['warning'],
  error: ['error'],
  silent: ['none'],
}

/** @throws ConfigError */
export function loggingOf(global: Section): object {
  let types: string[] = []
  for (const line of global.all('log_type')) {
    const type = line.choice(...Object.values(levels).flat())
    types = type === 'none' ? [type] : [...types, type]
  }
  let logTo: Set<string | object> | undefined
  for (const line of global.all('log_dest')) {
    const kind = line.choice('stderr', 'stdout', 'syslog', 'file', 'none', 'topic', 'dlt', 'android')
    const path = line.value.slice(kind.length).trim()
    if (kind === 'file' && path === '') throw line.mistake('needs a file name')
    if (kind === 'none') logTo = new Set()
    else if (['topic', 'dlt', 'android'].includes(kind)) line.mark('unsupported', `godwit cannot log to ${kind}`)
    else (logTo ??= new Set()).add(kind === 'file' ? { file: machine.absolute(path) } : kind)
  }
  const logLevel = Object.entries(levels).find(([, names]) => names.some((name) => types.includes(name)))?.[0]
  return { logLevel, logTo: logTo && [...logTo] }
}
