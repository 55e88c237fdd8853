import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { onTestFinished } from 'vitest'
import { shellWord } from '../../../../src/cli/support/text.ts'
import { freePort, Program, root, startGodwit } from '../../../support/program.ts'

const prefix = join(root, '.peers/rabbitmq')
export const rabbitmqScript: string = join(prefix, 'lib/rabbitmq/sbin/rabbitmq-server')

/** Starts godwit with listeners for MQTT and AMQP, and with the further `flags`. @returns the URL of each scheme */
export async function startWithAmqp(flags: readonly string[] = []): Promise<(scheme: string) => URL> {
  const { program } = await startGodwit(['--listen', 'tcp://127.0.0.1:0', '--listen', 'amqp://127.0.0.1:0', ...flags])
  return (scheme) => new URL(new RegExp(`${scheme}://[\\d.:]+`).exec(program.out.text)![0])
}

/** Starts RabbitMQ on loopback. @returns its port */
export async function startRabbitmq(): Promise<number> {
  return (await startRabbitmqWithTools()).port
}

/** @returns also the words that a shell line needs before a tool such as `rabbitmqctl` */
export async function startRabbitmqWithTools(): Promise<{ port: number; tools: string }> {
  // The scripts of RabbitMQ cannot handle the space in the name that `temporary` gives.
  const folder = mkdtempSync(join(tmpdir(), 'godwit-rabbitmq-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const write = (name: string, text: string): string => {
    writeFileSync(join(folder, name), text)
    return join(folder, name)
  }
  const [port, epmdPort, nodePort] = [await freePort(), await freePort(), await freePort()]
  const env = {
    PATH: `${prefix}/bin:${process.env.PATH}`,
    HOME: folder,
    ERL_EPMD_ADDRESS: '127.0.0.1',
    ERL_EPMD_PORT: String(epmdPort),
    ERL_FLAGS: [
      // Erlang would start epmd as a daemon that outlives the test.
      '-start_epmd false -kernel inet_dist_use_interface {127,0,0,1}',
      // One scheduler without busy waiting leaves the CPU to other tests. This also applies to tools such as `rabbitmqctl`.
      '+S 1:1 +SDcpu 1:1 +sbwt none +sbwtdcpu none +sbwtdio none',
    ].join(' '),
    // Makes the script replace itself with the server.
    RUNNING_UNDER_SYSTEMD: 'true',
    RABBITMQ_NODENAME: 'test@localhost',
    RABBITMQ_DIST_PORT: String(nodePort),
    RABBITMQ_MNESIA_BASE: join(folder, 'data'),
    RABBITMQ_LOG_BASE: join(folder, 'log'),
    RABBITMQ_CONF_ENV_FILE: write('env.conf', ''),
    RABBITMQ_CONFIG_FILES: join(folder, 'conf.d'),
    RABBITMQ_ENABLED_PLUGINS_FILE: write('plugins', '[].\n'),
    RABBITMQ_CONFIG_FILE: write('rabbitmq.conf', `listeners.tcp.1 = 127.0.0.1:${port}\n`),
  }
  new Program(join(prefix, 'bin/epmd'), [], { env })
  const server = new Program(rabbitmqScript, [], { env, cwd: folder, group: true })
  const ended = await Promise.race([server.out.until('completed with'), server.ended()])
  if (typeof ended !== 'string') throw new Error(`RabbitMQ has ended with ${ended.code}: ${ended.out}${ended.err}`)
  const variables = Object.entries({ ...env, PATH: `${dirname(rabbitmqScript)}:${env.PATH}`, LC_ALL: 'C.UTF-8' })
  const exports = variables.map(([name, value]) => `export ${name}=${shellWord(value)}\n`).join('')
  return { port, tools: `sh ${write('tools.sh', `${exports}exec "$@"\n`)}` }
}
