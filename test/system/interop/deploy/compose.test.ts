// @run first
import { readFileSync, statSync, writeFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import { expect, test } from 'vitest'
import { startPostgres } from '../../postgres/server.ts'
import { Program, readListeners, temporary } from '../../../support/program.ts'
import { Container, deploy, image, Network, output, tool, user } from './kit.ts'

interface Service {
  readonly build?: { readonly context: string; readonly dockerfile: string }
  readonly entrypoint?: readonly string[] | null
  readonly command?: readonly string[] | null
  readonly environment?: Record<string, string>
  readonly ports?: readonly { readonly host_ip: string; readonly target: number }[]
  readonly volumes: readonly { readonly type: string; readonly source: string; readonly target: string }[]
}

/** The services of `docker-compose config`. */
async function project(compose: string, file: string, network: Network, env: Record<string, string> = {}) {
  const rendered = await output(new Program(compose, ['-f', join(deploy, file), 'config', '--format', 'json'], { env }))
  const { services } = JSON.parse(rendered) as { services: Record<string, Service> }
  const volumes = new Map<string, string>()
  for (const { build, ports = [], volumes: mounts } of Object.values(services)) {
    if (build) expect(join(build.context, build.dockerfile)).toBe(join(deploy, 'Dockerfile'))
    for (const { host_ip } of ports) expect(host_ip).toBe('127.0.0.1')
    for (const { type, source } of mounts)
      if (type === 'bind') statSync(source)
      else if (!volumes.has(source)) volumes.set(source, temporary())
  }
  const container = (name: string): Container => {
    const { environment = {}, volumes: mounts } = services[name]!
    const own = new Container(name, network, environment)
    own.mounts.set('/data', temporary())
    for (const { source, target } of mounts)
      own.mounts.set(target, volumes.get(source) ?? join(temporary(), basename(target)))
    for (const { source, target } of mounts.filter(({ type }) => type === 'bind'))
      writeFileSync(own.mounts.get(target)!, own.translate(readFileSync(source, 'utf8')))
    return own
  }
  const commandOf = (name: string): string[] => {
    const { entrypoint, command } = services[name]!
    return [...(entrypoint ?? image.entrypoint), ...(command ?? (entrypoint ? [] : image.command))]
  }
  return { services, container, commandOf }
}

test('the single broker needs a log-in, and keeps a message over a restart', async (context) => {
  const network = new Network()
  await network.add('godwit', 1883, 18083)
  const env = { GODWIT_FIRST_USER: user.username, GODWIT_FIRST_PASSWORD: user.password }
  const { container, commandOf } = await project(tool('docker-compose', context), 'compose/compose.yaml', network, env)
  const broker = container('godwit')
  // A new volume gets this file from the image.
  writeFileSync(broker.translate('/secrets/users.yaml'), '', { mode: 0o600 })
  const first = broker.exec(commandOf('godwit'))
  await readListeners(first)
  await output(broker.exec(image.healthcheck))
  await expect(broker.connect({ password: 'wrong' })).rejects.toThrow('Connection refused')
  await output(broker.exec([...image.entrypoint, 'users', 'add', 'bob'], user.password))
  const bob = await broker.connect({ username: 'bob', protocolVersion: 5 })
  await bob.publishAsync('devices/bob/state', 'on', { qos: 1 })
  await expect(bob.publishAsync('devices/ann/state', 'on', { qos: 1 })).rejects.toThrow('Not authorized')
  await (await broker.connect({ protocolVersion: 5 })).publishAsync('anything', 'on', { qos: 1 })
  await broker.subscribe()
  await broker.publish('7')
  first.signal('SIGTERM')
  await output(first)
  expect(await broker.exec(image.healthcheck).code).toBe(1)
  await readListeners(broker.exec(commandOf('godwit')))
  expect(await broker.receive()).toBe('7')
})

test('the three nodes form a cluster with a replica, and Prometheus scrapes them', async (context) => {
  const network = new Network()
  const file = 'compose/cluster/compose.yaml'
  const { services, container, commandOf } = await project(tool('docker-compose', context), file, network)
  const names = ['a', 'b', 'c']
  for (const name of names) await network.add(name, 1883, 7001, 18083)
  await network.add('prometheus', 9090)

  const setup = container('setup')
  const { POSTGRES_USER: role, POSTGRES_PASSWORD_FILE: passwordFile } = services.postgres!.environment!
  const secret = (path: string): string => readFileSync(setup.translate(path), 'utf8')
  const [postgres] = await Promise.all([startPostgres(), output(setup.exec(commandOf('setup')))])
  const password = secret(passwordFile!)
  await output(setup.exec(commandOf('setup')))
  expect(secret(passwordFile!)).toBe(password)
  expect(secret(services.grafana!.environment!.GF_SECURITY_ADMIN_PASSWORD__FILE!)).toMatch(/^[0-9a-f]{48}$/)

  // What the image of PostgreSQL does with its variables.
  await postgres.query(`alter user ${role} password '${password}'`)
  await postgres.query(`create database ${role}`)
  writeFileSync(join(postgres.folder, 'data/pg_hba.conf'), 'host all all 127.0.0.1/32 scram-sha-256\n')
  await postgres.query('select pg_reload_conf()')
  network.set('postgres:5432', postgres.port)

  const nodes = names.map(container)
  const [a, b, c] = nodes as [Container, Container, Container]
  const programs = names.map((name, at) => nodes[at]!.exec(commandOf(name)))
  await Promise.all(programs.map(readListeners))
  const prometheus = container('prometheus')
  const settings = prometheus.translate('/etc/prometheus/prometheus.yaml')
  writeFileSync(settings, readFileSync(settings, 'utf8').replace('15s', '1s'))
  prometheus.exec(['prometheus', ...services.prometheus!.command!, '--web.listen-address=0.0.0.0:9090'])
  await expect.poll(() => a.states()).toEqual(['a self', 'b alive', 'c alive'])

  await output(a.exec(['godwit', 'users', 'add', user.username], user.password))
  await Promise.all(nodes.map((node) => output(node.exec(['godwit', 'config', 'reload']))))
  await c.subscribe()
  await a.publish('7')
  expect(await b.receive()).toBe('7')
  await expect
    .poll(async () => (await output(a.exec(['godwit', 'replica', 'status']))).match(/replicating/g))
    .toHaveLength(3)

  // The address that Grafana uses.
  const datasource = readFileSync(join(deploy, 'compose/cluster/grafana-datasource.yaml'), 'utf8')
  const url = prometheus.translate(/url: (.*)/.exec(datasource)![1]!)
  await expect
    .poll(async () => (await fetch(`${url}/api/v1/query?query=count(godwit_build_info)`)).json(), { timeout: 90_000 })
    .toMatchObject({ data: { result: [{ value: [expect.any(Number), '3'] }] } })
})
