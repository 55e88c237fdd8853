import { chmodSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { beforeEach, expect, test } from 'vitest'
import { parse } from 'yaml'
import { temporary } from '../../support/program.ts'
import { Godwit, godwit } from '../godwit.ts'

const head = '# Plant\nlogLevel:   warn\npermissions:\n# operators\n'
const first = "- effect: allow\n  who: everybody # all\n  actions: [ publish ]\n  topics:\n    - '#'\n"
const between = '\n  # secrets\n'
const second = '- { effect: deny, who: anonymous, actions: [publish], topics: [s] }\n'
const tail = '\n# storage\ndurability: os\n'
const original = head + first + between + second + tail
const set = ['set', 'deny', 'publish', 'a/#', '--user', 'ann']
const added = '- effect: deny\n  who: {users: [ann]}\n  actions: [publish]\n  topics: [a/#]\n'

let file: string
beforeEach(() => writeFileSync((file = join(temporary(), 'godwit.yaml')), original))
const acl = (...words: string[]): ReturnType<typeof godwit> => godwit(['acl', ...words, '--config', file])
const saved = (): string => readFileSync(file, 'utf8')

test.each([
  [set, first + between + second + added],
  [[...set, '--rule', '1'], added + between + second],
  [['rm', '1', '--yes'], between + second],
  [['rm', '2', '--yes'], first + between],
])('%j changes only the lines of the rule', async (words, rules) => {
  chmodSync(file, 0o644)
  expect((await acl(...words, '--dry-run')).out).toBe(head + rules + tail)
  expect(saved()).toBe(original)
  expect((await acl(...words)).code).toBe(0)
  expect(saved()).toBe(head + rules + tail)
  expect(statSync(file).mode & 0o777).toBe(0o644)
})

test('a new rule decides, is added only once, and keeps CRLF', async () => {
  writeFileSync(file, original.replaceAll('\n', '\r\n'))
  expect((await acl('test', 'ann', 'pub', 'a/b')).code).toBe(0)
  await acl(...set)
  expect((await acl(...set)).err).toContain('rule 3 is identical')
  expect((await acl('test', 'ann', 'pub', 'a/b')).code).toBe(5)
  expect(saved()).not.toMatch(/[^\r]\n/)
})

test.each([
  '# note',
  '---\n# note\n',
  '\uFEFFlogLevel: warn # note',
  '  logLevel: warn # note\n...\n',
  '# note\n{"logLevel": "warn"}',
  `# note\npermissions: [${second.slice(2, -1)}]`,
  Buffer.from('\uFEFFlogLevel: warn # note\r\n', 'utf16le'),
])('adds a rule to file %#, and names stay text', async (text) => {
  writeFileSync(file, text)
  const [users, topics] = [
    ['007', 'a]}\nallowPublic: true'],
    ['#', '%u/x: y'],
  ]
  expect(
    await acl('set', 'allow', 'will, retain', ...topics, ...users.flatMap((user) => ['--user', user])),
  ).toMatchObject({ code: 0 })
  expect((parse(saved()) as { permissions: unknown[] }).permissions.at(-1)).toEqual({
    effect: 'allow',
    who: { users },
    actions: ['will', 'retain'],
    topics,
  })
  expect(saved()).toContain('# note')
})

test.each([
  ['set allow publsh a --everybody', 2, 'did you mean "publish"', original],
  ['set allow publish a/#/b --everybody', 2, 'topics: "a/#/b"', original],
  ['set allow publish a', 2, 'specify the clients', original],
  ['set allow publish a --everybody --user ann', 2, 'specify the clients', original],
  ['set allow publish a --everybody --rule 3', 4, 'no rule 3', original],
  ['rm 1', 2, '--yes', original],
  ['rm 1 --yes', 5, 'last rule', head + first],
  ['rm 1 --yes', 3, 'unknown key', `${original}colour: red`],
  ['rm 1 --yes', 3, 'YAML anchor', `${head}- &r ${second.slice(2)}- *r\n`],
])('%s fails with %i: %s', async (words, code, message, text) => {
  writeFileSync(file, text)
  const answer = await acl(...words.split(' '))
  expect(answer.err).toContain(message)
  expect([answer.code, saved()]).toEqual([code, text])
})

test.each([
  { text: tail, flags: [], answer: 'n', code: 5 },
  { text: tail, flags: [], answer: 'y', code: 0 },
  { text: tail, flags: ['--yes'], answer: undefined, code: 0 },
  { text: original, flags: [], answer: undefined, code: 0 },
])('on a terminal, only the first rule needs an answer: $flags $answer', async ({ text, flags, answer, code }) => {
  writeFileSync(file, text)
  const command = new Godwit(['acl', ...set, ...flags, '--config', file], { terminal: true })
  command.stdin.write(`${answer ?? 'n'}\n`)
  expect(await command.code).toBe(code)
  expect(command.err.text.includes('[y/N]')).toBe(answer !== undefined)
  expect(saved().includes('a/#')).toBe(code === 0)
})

test.each(['allow-all', 'stored'])('the first rule replaces permissions: %s', async (mode) => {
  writeFileSync(file, `permissions: ${mode}\n${tail}`)
  const { code, err } = await acl(...set)
  expect([code, err.includes('this is the first ACL rule')]).toEqual([0, mode === 'allow-all'])
  expect(parse(saved())).toEqual({ permissions: parse(added) as unknown, durability: 'os' })
})

test('the refusal to remove the last rule names a line that lets all clients in again', async () => {
  writeFileSync(file, head + added)
  writeFileSync(file, /with this line: (.*)/.exec((await acl('rm', '1')).err)![1]!)
  expect((await acl('test', 'ann', 'pub', 'a/b', '--retain')).code).toBe(0)
  expect((await acl('test', 'bob', 'sub', '$share/g/x')).code).toBe(0)
})

test('keeps a change that was made while it asked', async () => {
  const command = new Godwit(['acl', 'rm', '1', '--config', file], { terminal: true })
  await command.err.until('[y/N]')
  writeFileSync(file, head + second)
  command.stdin.write('y\n')
  expect([await command.code, saved()]).toEqual([1, head + second])
})

test('lists the lines of an acl_file, with which the last rule can be removed', async () => {
  const auth = 'auth: { mosquitto: { acl_file: godwit.yaml.acl } }\n'
  writeFileSync(file, `permissions:\n${second}${auth}`)
  writeFileSync(`${file}.acl`, 'user ann\ntopic read a/#\n')
  expect((await acl('ls', '--no-headers')).out).toBe(
    `1\tdeny\tanonymous clients\tpublish\ts\t${file}:2\n-\tallow\tuser ann\treceive\ta/#\t${file}.acl:2\n`,
  )
  await acl('rm', '1', '--yes')
  expect(saved()).toBe(auth)
  expect(JSON.parse((await acl('ls', '--json')).out)).toMatchObject({ rules: [{ number: null, topics: ['a/#'] }] })
})

test('a rule with an address and patterns is added, listed and tested', async () => {
  const who = ['--user', 'ann', '--address', '10.0.0.0/8', '--client-pattern', '^p']
  expect((await acl('set', 'allow', 'publish', '$x', ...who)).code).toBe(0)
  expect((await acl('ls')).out).toContain('user ann, only with address 10.0.0.0/8 and client ID matching /^p/')
  const ask = (...words: string[]) => acl('test', 'ann', 'pub', '$x', '--client', 'p1', ...words)
  expect((await ask('--address', '10.1.2.3')).code).toBe(0)
  expect((await ask('--address', '11.1.2.3')).code).toBe(5)
  expect((await ask('--address', '10.0.0.0/8')).code).toBe(2)
  expect(await ask()).toMatchObject({ code: 5, err: expect.stringContaining('no address was given') as string })
})

test('a stored rule cannot have an address', async () => {
  const { code, err } = await acl('set', 'allow', 'publish', 'a', '--user', 'ann', '--address', '::1', '--stored')
  expect([code, err]).toEqual([2, expect.stringContaining('a stored rule cannot have an address')])
})
