import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { connectAsync, type IClientOptions, type MqttClient } from 'mqtt'
import { expect, onTestFinished, test } from 'vitest'
import { Exit } from '../../../src/cli/support/io.ts'
import { AuthFiles } from '../../support/auth.ts'
import { hashInProcess, started } from '../started.ts'

// Each test causes a denial, runs the commands of the printed remedy, and tries again.

type Request = readonly [action: 'pub' | 'sub', topic: string, flag?: '--retain' | '--will']

interface Case {
  readonly request: Request
  /** Follow a rule that lets `ops` do everything. */
  readonly rules?: readonly string[]
  /** Arguments of `acl set --stored`. */
  readonly stored?: readonly string[]
  /** Replaces `permissions`. */
  readonly aclFile?: string
  readonly isAnonymous?: true
  /** The deciding rule, as all tools must name it. */
  readonly cause?: RegExp
}

const rule = (effect: string, who: string, actions: string, topic: string, more = ''): string =>
  `{ effect: ${effect}, who: ${who}, actions: [${actions}], topics: ['${topic}'], ${more} }`
const ann = '{ users: [ann] }'
const catchAll = rule('deny', 'everybody', 'read, write, shared', '#', 'priority: -9')

const cases: Record<string, Case> = {
  'no rule': { request: ['pub', 'a/b'] },
  'no rule for an anonymous client': { request: ['pub', 'a b/$(c)'], isAnonymous: true },
  'a retained message': { request: ['pub', 'a/b', '--retain'], rules: [rule('allow', ann, 'publish', '#')] },
  'a will': { request: ['pub', 'a/b', '--will'] },
  'a will with a deny rule for a group': {
    request: ['pub', 'a/b', '--will'],
    rules: [rule('allow', ann, 'write', '#'), rule('deny', '{ groups: [lamps] }', 'will', 'a/+')],
    cause: /godwit\.yaml:\d+:\d+: deny will on a\/\+/,
  },
  'a delayed message': { request: ['pub', '$delayed/60/a/b'] },
  'a denied feature': {
    request: ['pub', '$delayed/60/a/b'],
    rules: [rule('allow', ann, 'write', '#'), rule('deny', 'everybody', 'publish', '$delayed/#')],
    cause: /deny publish on \$delayed/,
  },
  'a subscription': { request: ['sub', 'a/+'] },
  'a shared subscription': { request: ['sub', '$share/g/a/#'], rules: [rule('allow', ann, 'read', '#')] },
  'a queue with a filter': { request: ['sub', '$queue/jobs/a/+'] },
  'a consumer group': { request: ['sub', '$share/g/$stream/log/a/#'] },
  'several deny rules, and no allow rule': {
    request: ['pub', 'a/b'],
    rules: [rule('deny', ann, 'publish', 'a/#'), rule('deny', 'everybody', 'write', '+/b', 'priority: -1')],
    stored: ['deny write a/b --group lamps'],
    cause: /deny publish on a\/# for user ann/,
  },
  'a stored deny rule': {
    request: ['pub', 'a/b'],
    rules: [rule('allow', ann, 'write', '#')],
    stored: ['deny publish a/# --user ann'],
    cause: /stored rule \w+: deny publish on a\/#/,
  },
  'an imported catch-all': { request: ['sub', 'a/#'], rules: [catchAll], cause: /for everybody \(priority -9\)/ },
  "EMQX's rule against # above a catch-all": {
    request: ['sub', '#'],
    rules: [rule('deny', 'everybody', 'subscribe', '#', 'priority: -1, filters: exact'), catchAll],
    cause: /exact filters/,
  },
  'an acl_file without a line': { request: ['pub', 'a/b'], aclFile: 'user ann\ntopic read #\n' },
  'an acl_file without a line for a queue': { request: ['sub', '$queue/jobs/a/#'], aclFile: 'user ann\ntopic #\n' },
}

async function site({ rules = [], stored = [], aclFile, isAnonymous }: Omit<Case, 'request'>, auth = '') {
  hashInProcess()
  const files = new AuthFiles()
  await files.users({ ann: { password: 'secret', groups: ['lamps'] } })
  const mosquitto = aclFile === undefined ? '' : `mosquitto: { acl_file: ${files.write('acl', aclFile)} },`
  const permissions = [rule('allow', '{ users: [ops] }', 'read, write', '#'), ...rules].map((one) => `\n  - ${one}`)
  const broker = await started(
    (isAnonymous ? '' : `auth: { users: ${files.folder}/users.yaml, ${mosquitto} ${auth} }\n`) +
      (aclFile === undefined ? `permissions:${permissions.join('')}` : ''),
  )
  const run = (...args: string[]) => broker.runWith('', ...args)
  for (const line of stored) expect((await broker.run('acl', 'set', ...line.split(' '), '--stored')).code).toBe(0)
  const user = isAnonymous ? '' : 'ann'
  const connect = async (options: IClientOptions = {}): Promise<MqttClient> => {
    const logIn = isAnonymous ? {} : { username: user, password: 'secret' }
    const common = { protocolVersion: 5, clientId: 'lamp', reconnectPeriod: 0 } as const
    const client = await connectAsync(`mqtt://127.0.0.1:${broker.port}`, { ...common, ...logIn, ...options }, false)
    onTestFinished(() => client.endAsync(true))
    return client
  }
  const isAllowed = async ([action, topic, flag]: Request, options?: IClientOptions): Promise<boolean> => {
    const attempt = async (): Promise<unknown> => {
      if (flag === '--will') return connect({ will: { topic, payload: 'gone' } })
      const client = await connect(options)
      return action === 'sub'
        ? client.subscribeAsync(topic, { qos: 1 })
        : client.publishAsync(topic, 'on', { qos: 1, retain: flag === '--retain' })
    }
    return attempt().then(
      () => true,
      () => false,
    )
  }
  const refusal = async (): Promise<{ detail: string; remedy: string }> => {
    const last = async () =>
      (await broker.run('events', '--type', 'refused', '--no-follow', '--json')).out.trim().split('\n').at(-1)!
    await expect.poll(last).not.toBe('')
    return JSON.parse(await last()) as { detail: string; remedy: string }
  }
  /** Runs each command as a shell would read it. */
  const follow = async (remedy: string): Promise<void> => {
    const commands = [...remedy.matchAll(/godwit (acl (?:set|rm) .*?)(?=; then |$)/g)].map((match) => match[1]!)
    expect(commands, remedy).not.toEqual([])
    for (const command of commands) {
      const words = execFileSync('sh', ['-c', `printf '%s\\n' ${command}`], { encoding: 'utf8' })
      expect(await run(...words.trimEnd().split('\n'), '--yes'), command).toMatchObject({ code: 0 })
    }
  }
  const testRules = async ([action, topic, flag]: Request, name = user) => {
    const { code, out, err } = await run(
      'acl',
      'test',
      name,
      action,
      topic,
      ...(flag ? [flag] : []),
      '--json',
      '-c',
      broker.file,
    )
    expect(out, err).not.toBe('')
    return { code, ...(JSON.parse(out) as { remedy?: string; session?: string; decisions: { why: string }[] }) }
  }
  return { ...broker, connect, isAllowed, refusal, follow, testRules }
}

test.for(Object.entries(cases))('the remedy helps: %s', async ([, { request, cause, ...setUp }]) => {
  const { isAllowed, refusal, follow, testRules, run, command } = await site(setUp)
  expect(await isAllowed(request)).toBe(false)
  const { detail, remedy } = await refusal()
  await command.err.until('acl')
  const tested = await testRules(request)
  expect(tested).toMatchObject({ code: Exit.refused, remedy })
  const texts = [detail, command.err.text, tested.decisions.map(({ why }) => why).join()]
  if (request[0] === 'pub' && request[2] !== '--will') {
    const { out } = await run('why', 'lamp', request[1], '--from', 'lamp', ...(request.slice(2) as string[]), '--json')
    const { checks } = JSON.parse(out) as { checks: { check: string; found: string; change?: string }[] }
    const publish = checks.find(({ check }) => check === 'publish')!
    expect(publish.change).toBe(remedy)
    texts.push(publish.found)
  }
  for (const text of cause ? texts : []) expect(text).toMatch(cause!)
  await follow(remedy)
  expect(await isAllowed(request)).toBe(true)
  expect((await testRules(request)).code).toBe(0)
})

test('the remedy for a catch-all gives no other client access', async () => {
  const { isAllowed, refusal, follow, testRules } = await site({
    rules: [catchAll, rule('allow', 'everybody', 'write', '#', 'priority: -10')],
  })
  await isAllowed(['pub', 'a'])
  await follow((await refusal()).remedy)
  expect([(await testRules(['pub', 'a'])).code, (await testRules(['pub', 'a'], 'bob')).code]).toEqual([0, Exit.refused])
})

test('the remedy of why lets a subscriber receive a message', async () => {
  const { connect, run, follow } = await site({
    rules: [rule('allow', ann, 'subscribe, publish', '#')],
    stored: ['deny receive a/+ --everybody'],
  })
  const client = await connect()
  await client.subscribeAsync('a/#', { qos: 1 })
  const { checks } = JSON.parse((await run('why', 'lamp', 'a/b', '--json')).out) as { checks: { change?: string }[] }
  await follow(checks.find(({ change }) => change)!.change!)
  const received = new Promise((resolve) => client.once('message', resolve))
  await client.publishAsync('a/b', 'on', { qos: 1 })
  expect(await received).toBe('a/b')
})

test('the remedy for a deny line names that line', async () => {
  const { isAllowed, refusal } = await site({ aclFile: 'user ann\ntopic #\ntopic deny a/#\n' })
  await isAllowed(['pub', 'a/b'])
  expect((await refusal()).remedy).toMatch(/^narrow or remove the deny rule in line 3 of \S+acl, and run/)
})

test.for([
  [{ acl: [{ permission: 'deny', action: 'all', topic: '#' }] }, 'denied by HTTP hook, acl[0]'],
  [{ acl: { pub: ['other'] } }, 'the ACL from auth.http does not allow it'],
  [{ permissions: [{ effect: 'deny', actions: ['publish'], topics: ['a'] }] }, 'denied by HTTP hook, rule 1'],
] as const)('for the rules %j of a service, all tools point to that service', async ([rules, cause]) => {
  let answer: object = rules
  const server = createServer((_, response) =>
    response.setHeader('content-type', 'application/json').end(JSON.stringify({ result: 'allow', ...answer })),
  )
  await once(server.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => void server.close())
  const { isAllowed, refusal, testRules } = await site(
    { rules: [rule('allow', 'everybody', 'write', '#')] },
    `http: { url: 'http://127.0.0.1:${(server.address() as AddressInfo).port}/', cacheSeconds: 0 }`,
  )
  expect((await testRules(['pub', 'a'], 'tank')).decisions[0]!.why).toContain('rules from auth.http were not tested')
  expect(await isAllowed(['pub', 'a'], { username: 'tank' })).toBe(false)
  const { detail, remedy } = await refusal()
  expect(detail).toContain(cause)
  expect(remedy).toBe('allow it in the rules from auth.http, and reconnect the client after auth.http.cacheSeconds')
  const tested = await testRules(['pub', 'a'], 'tank')
  expect(tested).toMatchObject({ code: Exit.refused, remedy, session: 'lamp' })
  expect(tested.decisions[0]!.why).toContain(cause)
  answer = {}
  expect(await isAllowed(['pub', 'a'], { username: 'tank' })).toBe(true)
})

test('the remedies for a wrong password and for the session of another user help', async () => {
  const { run, runWith, connect, refusal, isAllowed } = await site({
    rules: [rule('allow', 'everybody', 'write', '#')],
  })
  expect(await isAllowed(['pub', 'a'], { password: 'other' })).toBe(false)
  await runWith('other', .../godwit (users passwd \w+)/.exec((await refusal()).remedy)![1]!.split(' '))
  await (await connect({ password: 'other', clean: false, properties: { sessionExpiryInterval: 60 } })).endAsync()
  await runWith('secret', 'users', 'add', 'bob')
  expect(await isAllowed(['pub', 'a'], { username: 'bob' })).toBe(false)
  await expect.poll(async () => (await refusal()).remedy).toContain('sessions rm')
  await run(.../godwit (sessions rm \w+)/.exec((await refusal()).remedy)![1]!.split(' '), '--yes')
  expect(await isAllowed(['pub', 'a'], { username: 'bob' })).toBe(true)
})
