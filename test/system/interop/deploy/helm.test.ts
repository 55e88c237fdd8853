// @run first
import { chmodSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { parse, parseAllDocuments } from 'yaml'
import { listening } from '../../../../src/base/platform/net/sockets.ts'
import { version } from '../../../../src/base/version.ts'
import { makeCertificates } from '../../../support/certificates.ts'
import { godwit, Program, readListeners, run, temporary } from '../../../support/program.ts'
import { Container, deploy, image, Network, output, tool, user } from './kit.ts'

type Probes = Record<`${'startup' | 'readiness' | 'liveness'}Probe`, { httpGet: { path: string; port: string } }>

interface ContainerSpec extends Probes {
  command: string[]
  args: string[]
  env: { name: string; value?: string }[]
  ports: { name: string; containerPort: number }[]
  volumeMounts: { name: string; mountPath: string }[]
  lifecycle: { preStop: { exec: { command: string[] } } }
}

interface PodSpec {
  securityContext: object
  initContainers: [ContainerSpec]
  containers: [ContainerSpec]
  volumes: { name: string; configMap?: object; secret?: { secretName: string; defaultMode: number } }[]
}

/** The objects of the chart by kind; of the two Services, that for clients. */
interface Rendered {
  StatefulSet: { spec: { replicas: number; serviceName: string; template: { spec: PodSpec } } }
  ConfigMap: { data: Record<string, string> }
  Service: { spec: { ports: object[] } }
  Role: { rules: [{ resources: [string]; resourceNames: [string] }] }
}

const chart = join(deploy, 'helm/godwit')
const required = ['--set', 'image.repository=godwit']

function render(helm: string, ...args: string[]): Promise<Rendered> {
  return renderChart(helm, chart, args)
}

async function renderChart(helm: string, folder: string, args: readonly string[]): Promise<Rendered> {
  const text = await output(new Program(helm, ['template', 'mqtt', folder, '-n', 'plant', ...required, ...args]))
  const objects = parseAllDocuments(text).map((one) => one.toJS() as { kind: string; spec?: { clusterIP?: string } })
  const entries = objects.filter(({ spec }) => spec?.clusterIP === undefined).map((one) => [one.kind, one])
  return Object.fromEntries(entries) as Rendered
}

test('the chart passes helm lint, and has the version of the broker', async (context) => {
  await output(new Program(tool('helm', context), ['lint', '--strict', chart, ...required]))
  expect(parse(readFileSync(join(chart, 'Chart.yaml'), 'utf8'))).toMatchObject({ version, appVersion: version })
})

test.for([
  ['image.repository=', 'set image.repository'],
  ['config.auth=null', 'clients could connect without authentication'],
  ['config.listeners[0].url=tcp://0.0.0.0', 'tcp://0.0.0.0 needs a port'],
  ['config.listeners[0].url=tcp://127.0.0.1:1883', 'the Service cannot reach'],
  ['permissions[0].effect=allow', 'permissions'],
  ['replicaCount=three', 'replicaCount'],
  ['persistence.class=fast', 'class'],
] as const)('the chart refuses %s', async ([value, message], context) => {
  const { code, err } = await run(tool('helm', context), ['template', chart, ...required, '--set', value])
  expect([code, err]).toEqual([1, expect.stringContaining(message)])
})

test.for([
  ['mqtt', '20261226', 0, 'godwit:20261226"'],
  ['mqtt', "'1.10'", 0, 'godwit:1.10"'],
  ['mqtt', "''", 0, `godwit:${version}"`],
  ['mqtt', '1.10', 1, 'write it in quotes'],
  ['mqtt', '20261226104500123', 1, 'write it in quotes'],
  ['1st', 'a', 1, 'the release name 1st must begin with a letter'],
] as const)('the release %s with the tag %s', async ([release, tag, exit, text], context) => {
  const values = join(temporary(), 'values.yaml')
  writeFileSync(values, `image: { tag: ${tag} }`)
  const { code, out, err } = await run(tool('helm', context), ['template', release, chart, ...required, '-f', values])
  expect([code, out + err]).toEqual([exit, expect.stringContaining(text)])
})

test.for([
  ['{ outputs: { a: { fields: { x: a, y: b } } } }', '[]', 1, 'config.outputs.a.fields has the key "true"'],
  ['{ outputs: { a: { fields: { On: a } } } }', "['false']", 1, 'Write the key in quotes'],
  ['{ formats: [{ fields: [{ no: a }] }] }', '[]', 1, 'config.formats.0.fields.0 has the key "false"'],
  ['{ tenants: { 010: {} } }', '[]', 1, 'config.tenants has the key "8"'],
  ['{ tenants: { 1.10: {} } }', '[]', 1, 'config.tenants has the key "1.1"'],
  ['{ tenants: { 1e10: {} } }', '[]', 1, 'config.tenants has the key "1e+10"'],
  ["{ tenants: { 'y': {} } }", '[]', 0, '"y": {}'],
  ["{ tenants: { '010': {} } }", '[]', 0, '"010": {}'],
  ["{ tenants: { '1001': {} } }", "['1001']", 0, '"1001": {}'],
] as const)('the chart renames no key of %s with the literal keys %s', async ([config, keys, exit, text], context) => {
  const values = join(temporary(), 'values.yaml')
  writeFileSync(values, `config: ${config}\nliteralKeys: ${keys}`)
  const { code, out, err } = await run(tool('helm', context), ['template', chart, ...required, '-f', values])
  expect([code, out + err]).toEqual([exit, expect.stringContaining(text)])
})

test('the chart sets no policy for absent nodes', async (context) => {
  const objects = await render(tool('helm', context))
  expect(JSON.stringify(objects)).not.toMatch(/absent_?owner|fresh_?after/i)
})

test.for([
  ['replicaCount=3', true],
  ['config.limits.packetBytes=2000', true],
  ['config.limits=null', false],
] as const)('with %s, the chart sets the time of probes: %s', async ([setting, isSet], context) => {
  const { ConfigMap } = await render(tool('helm', context), '--set', setting)
  expect(ConfigMap.data['godwit.yaml']!.includes('probeSeconds: 120')).toBe(isSet)
})

test('scaling changes no pod, and a change of the configuration does', async (context) => {
  const helm = tool('helm', context)
  const values = join(temporary(), 'values.yaml')
  const listeners = "[{ url: 'tls://[::]:8883' }, { url: 'ws://0.0.0.0:8083/mqtt' }]"
  writeFileSync(values, `config: { listeners: ${listeners}, limits: { packetBytes: 20000000 } }`)
  const [plain, scaled, changed] = await Promise.all([
    render(helm),
    render(helm, '--set', 'replicaCount=5'),
    render(helm, '-f', values),
  ])
  expect(scaled.StatefulSet.spec).toEqual({ ...plain.StatefulSet.spec, replicas: 5 })
  expect(changed.StatefulSet.spec.template).not.toEqual(plain.StatefulSet.spec.template)
  expect(changed.ConfigMap.data['godwit.yaml']).toContain('packetBytes: 20000000')
  expect(changed.Service.spec.ports).toEqual([
    { name: 'tls-8883', port: 8883 },
    { name: 'ws-8083', port: 8083 },
  ])
})

test.for([
  ['replicaCount=3', 'stored', false],
  ['config.permissions=allow-all', 'allow-all', false],
  ['config.permissions[0].effect=allow', undefined, true],
] as const)('with %s, the permissions are %s', async ([setting, mode, isInFile], context) => {
  const { StatefulSet, ConfigMap } = await render(tool('helm', context), '--set', setting)
  const env = new Map(StatefulSet.spec.template.spec.containers[0].env.map(({ name, value }) => [name, value]))
  expect([env.get('GODWIT_PERMISSIONS'), env.has('GODWIT_ALLOW_PUBLIC')]).toEqual([mode, false])
  expect(ConfigMap.data['godwit.yaml']!.includes('permissions')).toBe(isInFile)
})

test('a first user replaces the users file', async (context) => {
  const { StatefulSet } = await render(tool('helm', context), '--set', 'firstUser=ann,config.auth=null')
  const { env } = StatefulSet.spec.template.spec.containers[0]
  expect(env).toContainEqual({ name: 'GODWIT_FIRST_USER', value: 'ann' })
  expect(env).toContainEqual({ name: 'GODWIT_FIRST_PASSWORD_FILE', value: '/secrets/first-password' })
})

test.for([
  ['{}', { runAsUser: 1883, runAsGroup: 1883, fsGroup: 1883 }],
  ['{ runAsUser: 1000680000, runAsGroup: 0 }', { runAsUser: 1_000_680_000, runAsGroup: 0, fsGroup: 1883 }],
  ['{ runAsUser: null, runAsGroup: null, fsGroup: null }', {}],
] as const)('the ids of a pod with the security context %s', async ([given, ids], context) => {
  const values = join(temporary(), 'values.yaml')
  writeFileSync(values, `podSecurityContext: ${given}`)
  const { StatefulSet } = await render(tool('helm', context), '-f', values)
  expect(StatefulSet.spec.template.spec.securityContext).toEqual({
    ...ids,
    runAsNonRoot: true,
    fsGroupChangePolicy: 'OnRootMismatch',
    seccompProfile: { type: 'RuntimeDefault' },
  })
})

test('the values of an older chart, which helm upgrade --reuse-values substitutes, are rejected', async (context) => {
  const args = ['template', 'mqtt', chart, '--set', 'image.repository=godwit,valuesVersion=null']
  const { code, err } = await run(tool('helm', context), args)
  expect([code, err]).toEqual([1, expect.stringContaining('use --reset-then-reuse-values')])
})

test.for([
  ['replicaCount=3', 'Parallel'],
  ['podManagementPolicy=OrderedReady', 'OrderedReady'],
] as const)('with %s, the policy for pods is %s', async ([setting, podManagementPolicy], context) => {
  const { StatefulSet } = await render(tool('helm', context), '--set', setting)
  expect(StatefulSet.spec).toMatchObject({ podManagementPolicy })
})

test('a single pod waits for no other', async (context) => {
  const { StatefulSet } = await render(tool('helm', context), '--set', 'replicaCount=1')
  const value = 'mqtt-godwit-0.mqtt-godwit-nodes.plant.svc:7001'
  expect(StatefulSet.spec.template.spec.containers[0].env).toContainEqual({ name: 'GODWIT_CLUSTER_JOIN', value })
})

/** The one request of the Kubernetes API that the role allows. It gives the `answers` in turn. */
async function startApi({ rules: [{ resources, resourceNames }] }: Rendered['Role']) {
  const { cert, key } = await makeCertificates()
  const account = temporary()
  for (const [name, text] of Object.entries({ 'ca.crt': cert, namespace: 'plant', token: 'a-token' }))
    writeFileSync(join(account, name), text)
  const allowed = `/apis/apps/v1/namespaces/plant/${resources[0].replace('/', `/${resourceNames[0]}/`)}`
  const answers: (readonly [status: number, body: object])[] = []
  const server = createServer({ cert, key }, ({ url, headers }, response) => {
    const isAllowed = url === allowed && headers.authorization === 'Bearer a-token'
    const [status, body] = (isAllowed && answers.shift()) || [403, { message: 'forbidden' }]
    response.writeHead(status).end(JSON.stringify(body))
  })
  await listening(server, { host: '127.0.0.1', port: 0 })
  onTestFinished(() => void server.close())
  const { port } = server.address() as AddressInfo
  return { account, answers, env: { KUBERNETES_SERVICE_HOST: '127.0.0.1', KUBERNETES_SERVICE_PORT: String(port) } }
}

test('pods that start at once form a cluster; a restart drains nothing, and a scale-down drains two pods', async (context) => {
  const { StatefulSet, ConfigMap, Role } = await render(tool('helm', context))
  const { replicas, serviceName, template } = StatefulSet.spec
  const [[init], [spec]] = [template.spec.initContainers, template.spec.containers]
  const secrets: Record<string, string> = { 'godwit-cluster': temporary(), 'godwit-files': temporary() }
  const users = join(secrets['godwit-files']!, 'users.yaml')
  const [api] = await Promise.all([
    startApi(Role),
    output(godwit(['cluster', 'init', secrets['godwit-cluster']!])),
    output(godwit(['users', 'add', user.username, '--file', users], { input: user.password })),
  ])
  const network = new Network()
  const names = Array.from({ length: replicas }, (_, at) => `mqtt-godwit-${at}`)
  const hostOf = (name: string): string => `${name}.${serviceName}.plant.svc`
  for (const name of names) await network.add(hostOf(name), 1883, ...spec.ports.map((port) => port.containerPort))

  const pods = names.map((podName) => {
    const env: Record<string, string> = {}
    for (const { name, value = podName } of spec.env)
      env[name] = value.replace(/\$\((\w+)\)/g, (_, earlier: string) => env[earlier]!)
    const pod = new Container(hostOf(podName), network, env)
    pod.mounts.set('/var/run/secrets/kubernetes.io/serviceaccount', api.account)
    for (const { name, mountPath } of [...init.volumeMounts, ...spec.volumeMounts]) {
      const { secret } = template.spec.volumes.find((volume) => volume.name === name) ?? {}
      const folder = secret ? secrets[secret.secretName]! : temporary()
      if (secret) for (const file of readdirSync(folder)) chmodSync(join(folder, file), secret.defaultMode)
      pod.mounts.set(mountPath, folder)
    }
    mkdirSync(pod.translate('/data/lost+found'))
    for (const [name, text] of Object.entries(ConfigMap.data))
      writeFileSync(pod.translate(`/etc/godwit/${name}`), pod.translate(text))
    return pod
  })
  const start = async (pod: Container): Promise<Program> => {
    await output(pod.exec(init.command))
    const program = pod.exec([...image.entrypoint, ...spec.args])
    await readListeners(program)
    for (const { httpGet } of [spec.startupProbe, spec.readinessProbe, spec.livenessProbe]) {
      const { containerPort } = spec.ports.find(({ name }) => name === httpGet.port)!
      expect((await fetch(pod.url('http', containerPort) + httpGet.path)).status).toBe(200)
    }
    return program
  }
  const [first, second, last] = pods as [Container, Container, Container]
  const preStop = (...answers: typeof api.answers): Program => {
    api.answers.push(...answers)
    return last.exec(spec.lifecycle.preStop.exec.command, '', api.env)
  }
  const statesWith = (state: string): string[] => [`${names[0]} self`, `${names[1]} alive`, `${names[2]} ${state}`]

  const [remaining, removedToo, before] = await Promise.all([start(first), start(second), start(last)])
  await expect.poll(() => first.states()).toEqual(statesWith('alive'))
  await last.subscribe()
  await first.publish('7')

  // A restart, a scale-down to 0, and helm uninstall.
  await output(preStop([200, { spec: { replicas: 3 } }]))
  await output(preStop([200, { spec: {} }]))
  const removed = await preStop([404, { message: 'not found' }]).ended()
  expect(removed).toMatchObject({ code: 1, err: expect.stringContaining('the node is not drained') as string })
  expect(await first.states()).toEqual(statesWith('alive'))
  before.signal('SIGTERM')
  await output(before)
  const after = await start(last)
  await expect.poll(() => first.states()).toEqual(statesWith('alive'))

  // A scale-down to one pod also restarts that pod, so a first attempt finds no node that takes the sessions.
  remaining.signal('SIGTERM')
  await output(remaining)
  const sizes = Array.from({ length: 100 }, () => [200, { spec: { replicas: 1 } }] as const)
  const hooks = [
    preStop([500, { message: 'busy' }], ...sizes),
    second.exec(spec.lifecycle.preStop.exec.command, '', api.env),
  ]
  await expect.poll(() => api.answers.length, { timeout: 60_000 }).toBeLessThan(sizes.length - 2)
  await start(first)
  await Promise.all([...hooks, removedToo, after].map(output))
  await expect.poll(() => first.states()).toEqual([`${names[0]} self`, `${names[1]} left`, `${names[2]} left`])
  expect(await first.receive()).toBe('7')
})
