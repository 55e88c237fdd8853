// The compared brokers: how to start each, and which features it lacks.
import { existsSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { fileURLToPath } from 'node:url'
import { isOnPath } from '../support/processes.mjs'

const relay = fileURLToPath(new URL('./relay.mjs', import.meta.url))
const aedes = fileURLToPath(new URL('./aedes.mjs', import.meta.url))

const both = ['memory', 'disk']

/**
 * @param main godwit's dist/main.js
 * @param others other builds of godwit, each as `godwit@` and the path of its main.js
 * @returns name → { command({ port, anotherPort, folder, group, tls }), groups: scenario groups that it runs in,
 *   lacks: missing features that scenarios may need, syncs: whether it acknowledges only after fsync, missing: why it cannot run }
 */
export function contenders(main, others = []) {
  return new Map([
    ['godwit', godwit(main)],
    ...others.map((name) => [name, godwit(path.resolve(name.slice('godwit@'.length)))]),
    ['relay', { command: ({ port }) => node(relay, port), groups: ['memory'], lacks: ['qos2', 'shared'] }],
    // Also runs in the disk scenarios, but without persistence: godwit should be faster although it syncs every message.
    ['mosquitto', { command: mosquitto(false), groups: both, lacks: ['restart', 'kill'], ...needs('mosquitto') }],
    // Saves every 30 minutes and at exit, so a kill loses newer messages.
    ['mosquitto-disk', { command: mosquitto(true), groups: ['disk'], lacks: ['kill'], ...needs('mosquitto') }],
    // Version 2.9 has neither QoS 2 nor shared subscriptions; later versions have QoS 2. It is too slow for a backlog of millions.
    ['nats', { command: nats, groups: both, lacks: ['qos2', 'shared', 'backlog'], ...needs('nats-server') }],
    ['aedes', { command: ({ port }) => node(aedes, port), groups: ['memory'], lacks: ['shared'] }],
    [
      'aedes-level',
      {
        command: ({ port, folder }) => node(aedes, port, path.join(folder, 'level')),
        groups: ['disk'],
        lacks: ['shared', 'backlog'],
      },
    ],
  ])
}

/**
 * The brokers for the options `--main` and `--other`: this build alone, or also the other build and Mosquitto, if that is installed.
 * @returns for each { name, command, main: undefined for Mosquitto }
 */
export function sideBySide({ main, other }, { persistent = false } = {}) {
  const build = (name, option, file) => {
    if (!existsSync(file))
      throw new Error(`--${option} must be the dist/main.js of a build, but ${file} does not exist`)
    return { name, main: path.resolve(file), command: godwit(path.resolve(file)).command }
  }
  const own = build('this build', 'main', main)
  if (other === undefined) return [own]
  const builds = [own, build('other build', 'other', other)]
  if (isOnPath('mosquitto')) return [...builds, { name: 'Mosquitto', command: mosquitto(persistent) }]
  console.log('SKIPPED: Mosquitto, because it is not on PATH')
  return builds
}

function needs(program) {
  return isOnPath(program) ? {} : { missing: `${program} is not on PATH` }
}

function node(...args) {
  return [process.execPath, ...args.map(String)]
}

// Default settings, but the disk scenarios have no queue limits, as for the other brokers.
const unlimited = { queueMessages: 1e9, queueBytes: 2 ** 40, queueBytesTotal: 2 ** 40 }

/** @param config more configuration for the disk scenarios */
export function godwit(main, config = {}) {
  const command = ({ port, folder, group, tls }) => {
    const start = node(main, 'start', '--log-level', 'warn', '--data', path.join(folder, 'data'))
    if (!tls) start.push('--listen', `tcp://127.0.0.1:${port}`)
    if (group !== 'disk' && !tls) return start
    const file = path.join(folder, 'godwit.yaml')
    const listeners = [{ url: `tls://127.0.0.1:${port}`, tls }]
    writeFileSync(file, JSON.stringify(tls ? { listeners } : { limits: unlimited, ...config }))
    return [...start, '--config', file]
  }
  return { command, groups: both, lacks: [], syncs: true }
}

// Without limits on in-flight and queued messages, because dropped messages would distort the rates.
function mosquitto(persistent) {
  return ({ port, folder, tls }) => {
    const file = path.join(folder, 'mosquitto.conf')
    const lines = [
      `listener ${port} 127.0.0.1`,
      'allow_anonymous true',
      'max_inflight_messages 0',
      'max_queued_messages 0',
      `persistence ${persistent}`,
      'log_type none',
    ]
    if (tls) lines.push(`certfile ${tls.cert}`, `keyfile ${tls.key}`)
    if (tls?.requestCert) lines.push(`cafile ${tls.ca}`, 'require_certificate true')
    if (persistent) lines.push(`persistence_location ${folder}/`)
    // When started by root, Mosquitto changes to a user without access to the folder.
    if ((persistent || tls) && process.getuid?.() === 0) lines.push('user root')
    writeFileSync(file, `${lines.join('\n')}\n`)
    return ['mosquitto', '-c', file]
  }
}

// NATS stores MQTT sessions in JetStream, which requires a server name and a folder.
function nats({ port, anotherPort, folder }) {
  const file = path.join(folder, 'nats.conf')
  const lines = [
    'server_name: bench',
    `listen: "127.0.0.1:${anotherPort}"`,
    `jetstream { store_dir: "${path.join(folder, 'jetstream')}" }`,
    `mqtt { listen: "127.0.0.1:${port}" }`,
  ]
  writeFileSync(file, `${lines.join('\n')}\n`)
  return ['nats-server', '-c', file]
}
