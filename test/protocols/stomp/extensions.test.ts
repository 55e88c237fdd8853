import { readFileSync } from 'node:fs'
import { describe, expect, test } from 'vitest'
import { headerRules } from '../../../src/protocols/stomp/extensions.ts'
import { StompCluster } from './subscribe/kit.ts'
import { type Headers, startStomp } from './support/client.ts'

const q = '/queue/jobs'

function start() {
  const { server, connect } = startStomp()
  const warnings = () => server.log.filter(({ message }) => message.includes('has no effect'))
  return { server, connect, warnings }
}

describe('the table of unsupported features', () => {
  const section = readFileSync('docs/reference/stomp.md', 'utf8').split('## Unsupported features')[1]!
  const cases = section.split('\n').flatMap((line) => {
    const [, frames = '', examples = '', answer = ''] = line.split('|').map((cell) => cell.trim())
    return [...examples.matchAll(/`(.+?)`/g)].flatMap(([, example]) =>
      frames.split(', ').map((command) => {
        const [name, value] = example!.startsWith('/') ? ['destination', example] : example!.split(':')
        const headers: Headers = { id: 's', destination: q, [name]: value! }
        return { command, example, answer, headers, named: name === 'destination' ? value! : name }
      }),
    )
  })

  test('lists each header that has a rule', () => {
    const listed = cases.map(({ command, named }) => `${command} ${named}`)
    for (const [command, rules] of Object.entries(headerRules))
      for (const name of rules.keys()) expect(listed).toContain(`${command} ${name}`)
    expect(new Set(cases.map(({ answer }) => answer))).toEqual(new Set(['ERROR', 'Warning']))
  })

  test.each(cases.filter(({ answer }) => answer === 'ERROR'))('$command with $example is refused', (one) => {
    const { server, connect } = start()
    const client = connect()
    expect(client.refusal(one.command, { ...one.headers, receipt: 'r' })).toContain(one.named)
    expect(client.receipts).toEqual([])
    expect([...server.broker.destinations.hosted.keys()]).toEqual([])
  })

  test.each(cases.filter(({ answer }) => answer === 'Warning'))('$command with $example warns once', (one) => {
    const { connect, warnings } = start()
    for (let count = 0; count < 2; count++) connect().call(one.command, one.headers)
    expect(warnings().map((line) => JSON.stringify(line))).toEqual([expect.stringContaining(one.named)])
  })
})

test.each<[string, Headers]>([
  ['SUBSCRIBE', { selector: ' ', browser: 'false', 'activemq.noLocal': 'False', 'activemq.priority': '0' }],
  ['SUBSCRIBE', { 'subscription-type': 'ANYCAST', 'consumer-window-size': '-1', 'activemq.dispatchAsync': 'true' }],
  ['SUBSCRIBE', { destination: '/topic/VirtualTopic.>', 'subscription-type': 'MULTICAST' }],
  ['SUBSCRIBE', { destination: '/exchange/amq.topic/a,/topic/b' }],
  ['SEND', { AMQ_SCHEDULED_REPEAT: '0', AMQ_SCHEDULED_PERIOD: '0', JMSXGroupSeq: '2', 'destination-type': 'ANYCAST' }],
  ['SEND', { destination: '/queue/Consumer.a*b.c>d?' }],
])('%s with %o needs no warning', (command, headers) => {
  const { connect, warnings } = start()
  connect().call(command, { id: 's', destination: q, ...headers })
  expect(warnings()).toEqual([])
})

test.each(['SEND', 'SUBSCRIBE'])('%s warns of arguments that an existing queue does not have', (command) => {
  const { server, connect, warnings } = start()
  const use = (headers: Headers) => {
    connect().call(command, { id: 's', destination: q, ...headers })
    server.advance(100)
    return warnings().map(({ fields }) => fields['detail'])
  }
  for (const headers of [{ 'x-max-length': '5' }, { 'x-max-length': '5' }, {}]) expect(use(headers)).toEqual([])
  expect(use({ 'x-max-length': '6' })).toEqual([expect.stringContaining("'x-max-length'")])
})

describe('delays', () => {
  test.each([
    ['AMQ_SCHEDULED_DELAY', q],
    ['AMQ_SCHEDULED_DELAY', '/topic/a.b'],
    ['AMQ_SCHEDULED_DELAY', '/exchange/amq.direct/k'],
    ['AMQ_SCHEDULED_TIME', q],
    ['_AMQ_SCHED_DELIVERY', q],
  ])('%s holds messages for %s', (name, destination) => {
    const cluster = new StompCluster('ab')
    const client = cluster.subscriber(destination)
    const fromMs = name === 'AMQ_SCHEDULED_DELAY' ? 0 : cluster.machine('a').broker.parts.clock.wall()
    const headers = { [name]: String(Math.round(fromMs + 4500)), 'correlation-id': 'c', expiration: '2000' }
    cluster.fill(destination, 'ab', headers).fill(destination, 'c', { [name]: '0' })
    cluster.run(3500)
    expect(cluster.seen(client)).toBe('c')
    cluster.run(3500)
    expect(cluster.seen(client)).toBe('cab')
    expect(client.messages[2]!.headers).toMatchObject({ destination, 'correlation-id': 'c' })
    expect(client.messages[2]!.headers).not.toHaveProperty(name)
  })

  test('a delayed message stays in its tenant', () => {
    const cluster = new StompCluster('a', { logIns: true })
    const logins = ['ann@north', 'ann@south'].map((login) => ({ login, passcode: 'guest' }))
    const clients = logins.map((login) => cluster.subscriber(q, {}, login))
    cluster.fill(q, 'a', { AMQ_SCHEDULED_DELAY: '1000' }, logins[0])
    expect(clients.map((client) => cluster.seen(client))).toEqual(['', ''])
    cluster.run(3000)
    expect(clients.map((client) => cluster.seen(client))).toEqual(['a', ''])
  })

  test('a delay begins at COMMIT, and a lifetime of 0 does not become unlimited', () => {
    const { server, connect } = start()
    const headers = { destination: q, transaction: 't', AMQ_SCHEDULED_DELAY: '3000' }
    const client = connect().call('BEGIN', { transaction: 't' }).call('SEND', headers, 'a')
    client.call('SEND', { ...headers, destination: '/queue/brief', expiration: '0' }, 'b')
    client.call('SUBSCRIBE', { id: 's', destination: q })
    server.advance(5000)
    client.call('COMMIT', { transaction: 't' })
    server.advance(2000)
    expect(client.texts).toEqual([])
    client.waitForMessages(1)
    server.advance(3000)
    client.call('SUBSCRIBE', { id: 't', destination: '/queue/brief' })
    server.advance(500)
    expect(client.texts).toEqual(['a'])
  })

  test.each(['-1', 'soon', '1000000000000'])('the delay %s is refused', (AMQ_SCHEDULED_DELAY) => {
    const refusal = start().connect().refusal('SEND', { destination: q, AMQ_SCHEDULED_DELAY })
    expect(refusal).toContain('AMQ_SCHEDULED_DELAY must be a whole number')
  })
})

test.each(['durable-subscription-name', 'durable-subscriber-name', 'activemq.subcriptionName'])(
  '%s names a durable subscription',
  (name) => {
    const cluster = new StompCluster()
    const subscribe = () => cluster.subscriber('/topic/t', { [name]: 'n' }, { 'client-id': 'c' })
    subscribe().close()
    cluster.fill('/topic/t', 'a')
    const client = subscribe()
    expect(cluster.seen(client)).toBe('a')
    client.call('UNSUBSCRIBE', { id: 's', [name]: 'n' })
    expect(cluster.queueNames).toEqual([])
  },
)

test('consumer-window-size:0 gives one message at a time', () => {
  const cluster = new StompCluster().fill(q, 'ab')
  expect(cluster.seen(cluster.subscriber(q, { ack: 'client', 'consumer-window-size': '0' }))).toBe('a')
})
