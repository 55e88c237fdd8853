import mqtt, { type IClientOptions, type MqttClient } from 'mqtt'
import { expect, onTestFinished, test } from 'vitest'
import { Cluster, type Node } from '../support/cluster.ts'
import { type Given, Godwit, godwit } from './godwit.ts'

// An operator types the commands at any node of a cluster, and gets the same answers.

const names = ['a', 'b', 'c'] as const

async function connect(node: Node, clientId: string, options: IClientOptions = {}): Promise<MqttClient> {
  const persistent = { clean: false, properties: { sessionExpiryInterval: 3600 } }
  const client = await mqtt.connectAsync(node.url, {
    protocolVersion: 5,
    reconnectPeriod: 0,
    clientId,
    ...persistent,
    ...options,
  })
  client.on('error', () => {})
  onTestFinished(() => void client.end(true))
  return client
}

function run(node: Node, command: string, given?: Given): ReturnType<typeof godwit> {
  return godwit([...command.split(' '), '--data', node.data], given)
}

function start(node: Node, command: string): Godwit {
  return new Godwit([...command.split(' '), '--data', node.data])
}

/** The named columns of tab-separated output, joined by spaces. */
function columns(text: string, ...heads: readonly string[]): string[] {
  const [head = '', ...lines] = text.trimEnd().split('\n')
  const places = heads.map((name) => head.split('\t').indexOf(name))
  return lines.map((line) => places.map((place) => line.split('\t')[place]).join(' '))
}

interface Answer {
  readonly code?: number
  /** Columns of the output, and their values in each line. */
  readonly rows?: readonly [heads: readonly string[], lines: readonly string[]]
  readonly out?: string | RegExp
  readonly err?: string
}

/** `lamp-a`, `lamp-b` and `lamp-c` are connected to these nodes; the client of the session `sleeper` on b is offline. */
const questions: Readonly<Record<string, Answer>> = {
  'sessions ls': {
    rows: [
      ['CLIENT', 'STATE', 'NODE'],
      ['lamp-a online a', 'lamp-b online b', 'lamp-c online c', 'sleeper offline b'],
    ],
  },
  'sessions ls --sort queued --descending --limit 1': { rows: [['CLIENT', 'QUEUED'], ['sleeper 2']] },
  'sessions ls --node b': { rows: [['CLIENT'], ['lamp-b', 'sleeper']] },
  'sessions ls --node d': { code: 4, out: '', err: 'no node is named "d"' },
  'sessions show lamp-b': { out: /^node\tb$/m },
  'sessions show nobody': { code: 4, out: '', err: 'there is no session "nobody"' },
  'sessions kick nobody': { code: 4, out: '', err: 'there is no session "nobody"' },
  'sessions kick sleeper': { code: 5, out: '', err: 'the client is not connected' },
  'sessions kick --client lamp-* --dry-run': { err: '3 sessions (3 connected, 0 messages) would be disconnected' },
  'sessions rm --client lamp-*': { code: 2, err: 'confirm with --yes' },
  'subs ls': {
    rows: [
      ['CLIENT', 'FILTER', 'NODE'],
      [
        'lamp-a $share/crew/task a',
        'lamp-a plant/# a',
        'lamp-b plant/# b',
        'lamp-c $share/crew/task c',
        'lamp-c plant/# c',
        'sleeper night b',
      ],
    ],
  },
  'subs ls --node c --filter plant/': { rows: [['CLIENT'], ['lamp-c']] },
  'subs match plant/1': {
    rows: [
      ['CLIENT', 'NODE'],
      ['lamp-a a', 'lamp-b b', 'lamp-c c'],
    ],
  },
  'queue peek sleeper --payload': {
    rows: [
      ['STATE', 'TOPIC', 'PAYLOAD'],
      ['queued night 1', 'queued night 2'],
    ],
  },
  'queue peek nobody': { code: 4, out: '', err: 'there is no session "nobody"' },
  'queue purge sleeper --all --dry-run': { err: '2 messages would be deleted' },
  'why lamp-c plant/1 --from lamp-a': { out: /^answer\tyes\tyes: at once\tc$/m },
  'why lamp-c task': { out: /^answer\tyes\tyes: at once, if it is published on the same node: .*\tc$/m },
  'why sleeper night': { out: /^answer\tqueued\t.*\tb$/m },
  'why nobody night': { code: 4, out: /^answer\tno\t/m },
  'delayed ls': {
    rows: [
      ['TOPIC', 'NODE', 'ID'],
      ['later a 0', 'later b 0', 'later c 0'],
    ],
  },
  'delayed rm 0 --yes': { code: 2, out: '', err: 'specify --node' },
  'retained ls': { rows: [['TOPIC', 'BYTES'], ['rate 2']] },
  'retained get rate': { out: '42' },
  'retained get nothing': { code: 4, out: '', err: 'there is no retained message for "nothing"' },
  'events --no-follow --type connected --client lamp-b': { rows: [['NODE', 'CLIENT'], ['b lamp-b']] },
  'events --no-follow --node a --type connected --client lamp-b': { rows: [['NODE'], []] },
  'log level --component store': {
    rows: [
      ['COMPONENT', 'LEVEL'],
      ['store info', 'store info', 'store info'],
    ],
  },
  'log level --component store --node b': { rows: [['NODE'], ['b']] },
  'config reload --dry-run --node c': { err: 'no setting would change' },
  'watch --interval 0.1 --count 1': { rows: [['NODES', 'CLIENTS'], ['3 3']] },
  'metrics cluster_link_up': { rows: [['VALUE'], ['1', '1']] },
  'check cluster': { out: /^GODWIT CLUSTER OK - 0 of 3 nodes/ },
  'check queue --client sleeper': { out: /^GODWIT QUEUE OK - 2 messages queued for sleeper/ },
}

/** Lists, which are tables on a terminal. */
const lists = [
  'sessions ls',
  'subs ls',
  'subs match plant/1',
  'queue peek sleeper',
  'retained ls',
  'status',
  'log level',
]

/** Each command gives the same answer at each node. */
async function askEverywhere({ nodes }: Cluster): Promise<void> {
  for (const [command, { code = 0, rows, out, err }] of Object.entries(questions))
    for (const node of nodes) {
      const told = await run(node, command)
      const where = `${command}, at ${node.name}: ${told.out}${told.err}`
      expect.soft(told.code, where).toBe(code)
      if (rows) expect.soft(columns(told.out, ...rows[0]).sort(), where).toEqual(rows[1])
      if (typeof out === 'string') expect.soft(told.out, where).toBe(out)
      else if (out) expect.soft(told.out, where).toMatch(out)
      expect.soft(told.err, where)[err === undefined ? 'toBe' : 'toContain'](err ?? '')
    }
}

async function readLists(node: Node): Promise<void> {
  for (const command of lists) {
    const [piped, shown, json] = await Promise.all([
      run(node, command),
      run(node, command, { terminal: true }),
      run(node, `${command} --json`),
    ])
    expect.soft([piped.code, shown.code, json.code], command).toEqual([0, 0, 0])
    expect.soft(piped.out, command).toContain('\t')
    expect.soft(shown.out, command).not.toContain('\t')
    for (const line of json.out.trimEnd().split('\n'))
      expect.soft(JSON.parse(line), command).toMatchObject({ schemaVersion: 1 })
  }
}

/** Changes that are made at one node, and seen at the others. */
async function change([a, b, c]: readonly Node[], lamp: MqttClient): Promise<void> {
  const told = new Promise((resolve) => lamp.once('disconnect', ({ reasonCode }) => resolve(reasonCode)))
  expect(await run(a!, 'sessions kick lamp-b')).toMatchObject({ code: 0, err: 'lamp-b was disconnected\n' })
  expect(await told).toBe(0x98)
  expect((await run(c!, 'sessions show lamp-b')).out).toContain('sent away: administrativeAction')
  expect(await run(c!, 'sessions rm lamp-b --yes')).toMatchObject({ code: 0, err: 'lamp-b was deleted\n' })
  expect(await run(b!, 'sessions show lamp-b')).toMatchObject({ code: 4 })
  expect(await run(a!, 'queue purge sleeper --all --yes')).toMatchObject({ code: 0, err: '2 messages were deleted\n' })
  expect((await run(b!, 'queue peek sleeper --no-headers')).out).toBe('')
  expect(await run(b!, 'retained set rate 43')).toMatchObject({ code: 0 })
  for (const node of [a!, c!]) await expect.poll(async () => (await run(node, 'retained get rate')).out).toBe('43')
  expect(await run(c!, 'retained rm rate --yes')).toMatchObject({ code: 0 })
  for (const node of [a!, b!]) await expect.poll(async () => (await run(node, 'retained get rate')).code).toBe(4)
  expect(await run(a!, 'delayed rm 0 --node b --yes')).toMatchObject({ code: 0, err: 'message 0 was cancelled\n' })
  expect(columns((await run(c!, 'delayed ls')).out, 'NODE').sort()).toEqual(['a', 'c'])
  expect((await run(a!, 'log level warn --component store')).code).toBe(0)
  expect(columns((await run(c!, 'log level --component store')).out, 'LEVEL')).toEqual(['warn', 'warn', 'warn'])
}

/** A client moves from `b` to `c`, and gets a message from `a`. The operator watches all of this at `a`. */
async function watch([a, b, c]: readonly Node[]): Promise<void> {
  const events = start(a!, 'events --client mover --interval 0.1 --last 1')
  const trace = start(a!, 'trace client mover --interval 0.1')
  await Promise.all([events.out.until('COUNT'), trace.err.until('tracing')])
  await connect(b!, 'mover')
  const mover = await connect(c!, 'mover')
  await mover.subscribeAsync('way', { qos: 1 })
  const sender = await connect(a!, 'sender', { clean: true, properties: {} })
  await sender.publishAsync('way', 'x', { qos: 1 })
  await trace.out.until('PUBACK')
  await mover.endAsync()
  await Promise.all([events.out.until('\tdisconnected\t'), trace.out.until('closed')])
  await expect
    .poll(() => columns(events.out.text, 'NODE', 'TYPE', 'BY').sort())
    .toEqual(['b connected ', 'b disconnected ', 'b taken-over node c', 'c connected ', 'c disconnected '])
  const steps = () => trace.out.text.split('\n').map((line) => line.split(/ +/).slice(1, 3).join(' '))
  await expect.poll(() => steps().filter((step) => step === 'c closed')).toHaveLength(1)
  for (const step of ['b CONNECT', 'b closed', 'c CONNECT', 'c SUBSCRIBE', 'c sent', 'c PUBACK'])
    expect
      .soft(
        steps().filter((other) => other === step),
        `${step} in ${trace.out.text}`,
      )
      .toHaveLength(1)
  for (const command of [events, trace]) command.signal('SIGINT')
  expect(await Promise.all([events.code, trace.code])).toEqual([130, 130])
}

/** What commands say about a node that does not answer, with their exit codes. */
const withoutB: Readonly<Record<string, readonly [code: number, text: string]>> = {
  'sessions ls': [0, 'node b did not respond: its items are missing'],
  'sessions ls --node b': [1, 'error: node b did not respond'],
  'sessions show lamp-c': [0, 'lamp-c'],
  'sessions show sleeper': [1, 'there is no session "sleeper" on the other nodes, and node b did not respond'],
  'sessions kick --client sleeper --yes --json': [1, '"unreachable":["b"]'],
  'sessions kick --client lamp-* --dry-run': [1, 'node b did not respond'],
  'sessions rm --client sleeper': [1, 'node b did not respond'],
  'sessions rm --client sleeper --yes': [1, 'node b did not respond: its sessions are unchanged'],
  'subs match night': [0, 'node b did not respond'],
  'queue peek sleeper': [1, 'node b did not respond'],
  'why sleeper night': [1, 'node b did not respond'],
  'events --no-follow': [0, 'node b is not responding'],
  'events --no-follow --node b': [1, 'node b did not respond'],
  'log level info': [0, 'node b is not responding: its level is unchanged'],
  'log level info --node b': [1, 'node b did not respond'],
  'retained set rate 44': [0, 'rate was set'],
  status: [0, 'node b is not responding'],
  top: [0, 'node b is not responding'],
  'check cluster': [1, '1 of 3 nodes unreachable: b'],
  'cluster status': [0, 'b\tdead'],
}

async function askWithoutB({ nodes }: Cluster): Promise<void> {
  for (const [command, [code, text]] of Object.entries(withoutB))
    for (const node of nodes.filter(({ name }) => name !== 'b')) {
      const told = await run(node, command)
      expect.soft(told.code, `${command}, at ${node.name}: ${told.out}${told.err}`).toBe(code)
      expect.soft(told.out + told.err, `${command}, at ${node.name}`).toContain(text)
    }
}

/** While `c` gives its sessions to the other nodes, each session is listed once. */
async function drain([a, , c]: readonly Node[]): Promise<void> {
  const ids = Array.from({ length: 100 }, (_, at) => `meter-${String(at).padStart(3, '0')}`)
  for (const id of ids) await (await connect(c!, id)).endAsync()
  let isOver = false
  const drained = run(c!, 'cluster drain --rate 1000').finally(() => (isOver = true))
  do {
    const { out } = await run(a!, 'sessions ls --client meter-*')
    expect(columns(out, 'CLIENT')).toEqual(ids)
  } while (!isOver)
  expect(await drained).toMatchObject({ code: 0 })
  expect(columns((await run(a!, 'sessions ls --client meter-*')).out, 'NODE')).not.toContain('c')
  expect((await run(a!, 'cluster status')).out).toContain('c\tleft')
}

test('an operator of three nodes uses the commands at any of them', { tags: ['full'], timeout: 600_000 }, async () => {
  const cluster = await Cluster.start(names)
  const [a, b] = cluster.nodes
  const lamps = await Promise.all(cluster.nodes.map((node) => connect(node, `lamp-${node.name}`)))
  for (const lamp of lamps) await lamp.subscribeAsync('plant/#', { qos: 1 })
  for (const at of [0, 2]) await lamps[at]!.subscribeAsync('$share/crew/task', { qos: 1 })
  const sleeper = await connect(b!, 'sleeper')
  await sleeper.subscribeAsync('night', { qos: 1 })
  await sleeper.endAsync()
  await cluster.untilConsistent()
  const publisher = await connect(a!, 'publisher', { clean: true, properties: {} })
  for (const payload of ['1', '2']) await publisher.publishAsync('night', payload, { qos: 1 })
  await publisher.publishAsync('rate', '42', { qos: 1, retain: true })
  await publisher.endAsync()
  for (const lamp of lamps) await lamp.publishAsync('$delayed/3600/later', 'x', { qos: 1 })
  await cluster.untilConsistent()

  await askEverywhere(cluster)
  await readLists(a!)
  await change(cluster.nodes, lamps[1]!)
  await watch(cluster.nodes)
  await b!.kill()
  await a!.until('alone with c', ({ nodes }) => nodes.some(({ node, state }) => node === 'b' && state === 'dead'))
  await askWithoutB(cluster)
  await b!.start()
  await cluster.untilConnected()
  await drain(cluster.nodes)
})
