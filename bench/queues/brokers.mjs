// Starts the brokers of the queue benchmark on core 0 and on loopback, with all their files in one folder.
import { existsSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { fileURLToPath } from 'node:url'
import { freePorts, isOnPath, startServer } from '../support/processes.mjs'

const rabbitmqPrefix = fileURLToPath(new URL('../../.peers/rabbitmq', import.meta.url))
export const rabbitmqServer = path.join(rabbitmqPrefix, 'lib/rabbitmq/sbin/rabbitmq-server')
const installRabbitmq = 'run scripts/install-peers.sh with micromamba on PATH'

/**
 * @param others other builds of godwit, each as `godwit@` and the path of its main.js
 * @returns name → { missing, start(folder) }; `start` returns { pid, stop(), queue, stream }, the last two as { protocol, port }
 */
export function queueBrokers(main, others) {
  return new Map([
    ['godwit', { start: (folder) => godwit(main, folder) }],
    ...others.map((name) => [name, { start: (folder) => godwit(name.slice('godwit@'.length), folder) }]),
    ['rabbitmq', { start: startRabbitmq, missing: !existsSync(rabbitmqServer) && installRabbitmq }],
    ['nats', { start: nats, missing: !isOnPath('nats-server') && install('nats-server') }],
  ])
}

function install(name) {
  return `install it with "sudo apt-get install ${name}"`
}

async function godwit(main, folder) {
  const [port] = await freePorts(1)
  const config = write(folder, 'godwit.yaml', [
    'queues: { jobs: { filter: jobs } }',
    'streams: { log: { filter: log } }',
  ])
  const command = [process.execPath, path.resolve(main), 'start', '--listen', `tcp://127.0.0.1:${port}`]
  command.push('--config', config, '--data', 'data', '--admin', 'off', '--log-level', 'warn')
  const endpoint = { protocol: 'mqtt', port }
  return { ...(await startServer(0, command, port, folder)), queue: endpoint, stream: endpoint }
}

async function nats(folder) {
  const [port] = await freePorts(1)
  const command = ['nats-server', '--addr', '127.0.0.1', '--port', String(port), '--jetstream', '--store_dir', folder]
  const endpoint = { protocol: 'nats', port }
  return { ...(await startServer(0, command, port, folder)), queue: endpoint, stream: endpoint }
}

async function startRabbitmq(folder) {
  const [port, streamPort, epmdPort, nodePort] = await freePorts(4)
  const streams = { plugins: ['rabbitmq_stream'], settings: [`stream.listeners.tcp.1 = 127.0.0.1:${streamPort}`] }
  const env = rabbitmqEnvironment(folder, { name: 'bench', port, epmdPort, nodePort, ...streams })
  const epmd = await startServer(0, ['epmd'], epmdPort, folder, undefined, env)
  try {
    const server = await startServer(0, [rabbitmqServer], port, folder, 120_000, env)
    return {
      pid: server.pid,
      stop: () => server.stop().then(() => epmd.stop()),
      queue: { protocol: 'amqp', port },
      stream: { protocol: 'rabbitmqStream', port: streamPort },
    }
  } catch (error) {
    await epmd.stop()
    throw error
  }
}

/** Writes the configuration of a node. @returns the environment for its programs */
export function rabbitmqEnvironment(folder, { name, port, epmdPort, nodePort, plugins = [], settings = [] }) {
  if (!existsSync(rabbitmqServer)) throw new Error(`RabbitMQ is missing: ${installRabbitmq}`)
  return {
    PATH: `${rabbitmqPrefix}/bin:${process.env.PATH}`,
    // On one core, more schedulers and their busy waiting would only take time from each other.
    RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS: '+S 1:1 +SDcpu 1:1 +sbwt none +sbwtdcpu none +sbwtdio none',
    HOME: folder,
    ERL_EPMD_ADDRESS: '127.0.0.1',
    ERL_EPMD_PORT: epmdPort,
    // Erlang would start epmd as a daemon that outlives the benchmark.
    ERL_FLAGS: '-start_epmd false -kernel inet_dist_use_interface {127,0,0,1}',
    // Makes the script replace itself with the server, so that its pid can be measured and stopped.
    RUNNING_UNDER_SYSTEMD: 'true',
    RABBITMQ_NODENAME: `${name}@localhost`,
    RABBITMQ_DIST_PORT: nodePort,
    RABBITMQ_MNESIA_BASE: path.join(folder, 'data'),
    RABBITMQ_LOG_BASE: path.join(folder, 'log'),
    RABBITMQ_CONF_ENV_FILE: write(folder, 'env.conf', []),
    RABBITMQ_CONFIG_FILES: path.join(folder, 'conf.d'),
    RABBITMQ_ADVANCED_CONFIG_FILE: write(folder, 'advanced.config', ['[].']),
    RABBITMQ_ENABLED_PLUGINS_FILE: write(folder, 'plugins', [`[${plugins.join()}].`]),
    RABBITMQ_CONFIG_FILE: write(folder, 'rabbitmq.conf', [`listeners.tcp.1 = 127.0.0.1:${port}`, ...settings]),
  }
}

function write(folder, name, lines) {
  const file = path.join(folder, name)
  writeFileSync(file, `${lines.join('\n')}\n`)
  return file
}
