import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { parse } from 'yaml'
import { importAcl } from '../../src/cli/commands/defs/emqx/acl.ts'
import { AuthFiles } from '../support/auth.ts'
import { godwit } from './godwit.ts'

const existing = `# the greenhouse
queues: { jobs: { filter: jobs/# } }
permissions:
  - { effect: allow, who: everybody, actions: [publish], topics: [old] }
`
const acl = `%% Gewächshaus
{deny, {user, "jörg"}, all, ["#"]}.
{allow, {'or', [{ipaddr, "10.0.0.0/8"}, {clientid, {re, "^panel-\\\\d"}}]},
  publish, ["house/\${username}"]}.
{deny, all}.
`
const publishing = { actions: ['publish', 'retain', 'will'], topics: ['house/%u'] }
const imported = [
  { effect: 'deny', who: { users: ['jörg'] }, topics: ['#'] },
  { effect: 'allow', who: { address: ['10.0.0.0/8'] }, ...publishing },
  { effect: 'allow', who: { clientIdPattern: '^panel-\\d' }, ...publishing },
]

function installation() {
  const files = new AuthFiles()
  const config = files.write('godwit.yaml', existing)
  return {
    text: () => readFileSync(config, 'utf8'),
    run: (command: string, input: string | Buffer, ...flags: string[]) =>
      godwit(['defs', command, '-', '-c', config, ...flags], { input }),
  }
}

test('an import replaces only the permissions, and a second one changes nothing', async () => {
  const { text, run } = installation()
  expect((await run('import', acl)).code).not.toBe(0)
  expect((await run('import', acl, '--dry-run')).err).toContain('replace all permissions')
  expect(text()).toBe(existing)
  expect((await run('import', acl, '--yes', '--prune')).code).toBe(0)
  const first = text()
  expect(parse(first)).toMatchObject({ queues: { jobs: {} }, permissions: imported, emqxAuthorization: true })
  expect(first).toContain('# the greenhouse')
  expect(await run('import', acl)).toMatchObject({ code: 0, err: 'nothing to change\n' })
  expect((await run('diff', acl)).code).toBe(0)
  expect(text()).toBe(first)
  expect((await run('import', '{allow, all}.', '--yes')).code).toBe(0)
})

test.each<[string, Buffer]>([
  ['CR LF and a byte order mark', Buffer.from(`\ufeff${acl.replaceAll('\n', '\r\n')}`)],
  ['CR', Buffer.from(acl.replaceAll('\n', '\r'))],
  ['UTF-16', Buffer.from(`\ufeff${acl}`, 'utf16le')],
  ['Windows-1252', Buffer.from(acl, 'latin1')],
  ['tabs and no-break spaces', Buffer.from(acl.replaceAll(', ', ',\t\u00a0').trimEnd())],
])('a file with %s gives the same rules', async (_, bytes) => {
  const { text, run } = installation()
  await run('import', bytes, '--yes')
  expect(parse(text())).toMatchObject({ permissions: imported })
})

test.each([
  ['{allow, all}', ':2:13: expected a period after the rule, but found "{"'],
  ['## note', ':2:1: expected a rule, such as {allow, all}., but found "#"; comments begin with %'],
  ['{allow, all, all, [“a”]}.', 'curly quotes'],
  ['{allow, all, all, ["a]}.', ':2:20: the closing " is missing'],
  ['{permit, all}.', ':2:2: expected allow or deny'],
  ['{allow, all, read, ["a"]}.', ':2:14: expected publish, subscribe'],
  ['{allow, {usr, "a"}, all, ["a"]}.', ':2:9: expected all, {username'],
  ['{allow, {ipaddr, "10.0.0.256"}, all, ["a"]}.', 'is not an IP address'],
  ['{allow, all, {publish, [{qos, 3}]}, ["a"]}.', 'expected {qos, 0 to 2}'],
  ['{'.repeat(100_000), 'nested more than 32'],
  [`{allow, {'and', [${Array(20).fill(`{'or', [all, all]}`).join()}]}, all, ["a"]}.`, 'over 10000 alternatives'],
  ['{deny, all, {publish, {qos, 2}}, ["a"]}.', 'line 3 could allow what it denies: rules cannot depend on the QoS'],
])('bad file %# is rejected with its line, and changes nothing', async (rule, message) => {
  const { text, run } = installation()
  const { code, err } = await run('import', `% rules\n${rule}\n{allow, all}.\n`, '--yes')
  expect([code, text()]).toEqual([3, existing])
  expect(err).toContain('stdin:2:')
  expect(err).toContain(message)
})

test.each<[string, Buffer]>([
  ['stdin:6: it contains NUL', Buffer.from(`${acl}\0\0`)],
  ['stdin:3: it contains NUL', Buffer.from(acl.replace('allow', '\0').replaceAll('\n', '\r'))],
  ['stdin:3: it is neither', Buffer.from(acl.replace('allow', '\x81').replaceAll('\n', '\r\n'), 'latin1')],
  ['stdin:5: it ends in the middle', Buffer.from(`\ufeff${acl}`, 'utf16le').subarray(0, -3)],
])('bytes that are not text are rejected with "%s", and change nothing', async (message, bytes) => {
  const { text, run } = installation()
  const { code, err } = await run('import', bytes, '--yes')
  expect([code, text()]).toEqual([3, existing])
  expect(err).toContain(message)
})

test.each([
  ['{client_attr, "a", "b"}, all, ["a/b"]', 'cannot depend on client_attr'],
  ['{username, {re, "^(?!x)"}}, all, ["a/b"]', 'not an RE2 pattern'],
  ['{username, {re, "^x\\d"}}, all, ["a/b"]', 'control character'],
  ['all, all, ["a/${cert_common_name}"]', 'a placeholder other than'],
  ['all, all, ["a/x-${clientid}"]', 'whole topic level'],
  ['all, all, ["a/%c"]', 'EMQX 5 does not replace'],
  ['all, pubsub, ["a/${clientid}"]', 'EMQX 4 does not replace'],
  ['all, all, [{eq, "a/${clientid}"}]', 'eq ignores'],
  ['all, all, ["a/#/b"]', 'not a valid topic filter'],
])('%s stops the import only if leaving it out could grant access', (rule, why) => {
  const run = (effect: string, later: string) =>
    importAcl('f', `{${effect}, ${rule}}.\n{allow, all, publish, ["${later}"]}.\n{deny, all}.`)
  expect(() => run('deny', 'a/+')).toThrow(why)
  for (const { permissions, warnings } of [run('allow', 'a/+'), run('deny', 'b/+')]) {
    expect(permissions).toHaveLength(1)
    expect(warnings).toEqual([expect.stringMatching(new RegExp(`^f:1: .*skipped.*${why}`))])
  }
})

test('the end of the file decides what happens without a match', () => {
  expect(importAcl('f', '{allow, all, all, ["a"]}.').warnings).toEqual([expect.stringContaining('no_match')])
  expect(importAcl('f', '{allow, all}.')).toMatchObject({ permissions: [{ topics: ['#', '$SYS/#'] }], warnings: [] })
  expect(importAcl('f', '{deny, all}.\n{allow, all}.')).toMatchObject({
    permissions: [{ effect: 'deny' }],
    warnings: [expect.stringContaining('f:2: skipped with all later rules')],
  })
  expect(() => importAcl('f', '% nothing')).toThrow('f:1:1: the file has no rules')
})
