import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { openRule } from '../../../src/cli/commands/defs/rabbitmq/open-rule.ts'
import { denyingRules } from '../../../src/cli/commands/defs/rabbitmq/rules.ts'
import { importAcl } from '../../../src/cli/commands/defs/emqx/acl.ts'
import { AuthFiles } from '../../support/auth.ts'
import { godwit } from '../godwit.ts'

const emqx = (...lines: string[]) => importAcl('acl.conf', lines.join('\n')).permissions
const vault = '{allow, {user, "vault"}, all, ["secret/#"]}.'
const secrets = emqx(vault, '{deny, all, all, ["secret/#"]}.', '{deny, all}.')
const stock = emqx(
  '{allow, {user, "dashboard"}, subscribe, ["$SYS/#"]}.',
  '{deny, all, subscribe, ["$SYS/#", {eq, "#"}]}.',
  '{deny, all}.',
)
const rabbitmq = [openRule, ...(denyingRules('ann', [], [openRule]) as object[])]
/** As the roles of Mosquitto's dynamic security plugin become. */
const denial = (user: string, topic: string, priority: number) => ({
  effect: 'deny',
  who: { users: [user] },
  actions: ['publish'],
  topics: [topic],
  priority,
})

const catchAll = (priority: number) => ({ ...denial('', '#', priority), who: 'everybody' })

function installation(permissions: readonly object[]) {
  const config = new AuthFiles().write('godwit.yaml', `permissions: ${JSON.stringify(permissions)}\n`)
  return {
    text: () => readFileSync(config, 'utf8'),
    acl: (line: string) => godwit(['acl', ...line.split(' '), '-c', config]),
  }
}

const kept = (rule: number) => new RegExp(`deny rules still apply.*\n.*rule ${rule} \\(deny`)
const overridden = (rule: number) => new RegExp(`warning: .* overrides these deny rules:\n.*rule ${rule} \\(deny`)
const silent = /^added rule/

test.each<[string, readonly object[], string, RegExp, allowed: string[], denied: string[]]>([
  [
    'a wide grant leaves a denied topic closed',
    secrets,
    'allow publish # --group root',
    kept(2),
    ['ann pub a --group root', 'vault pub secret/a'],
    ['ann pub secret/a --group root'],
  ],
  ['so does a placeholder', secrets, 'allow publish %u/# --everybody', kept(2), ['a pub a/b'], ['secret pub secret/a']],
  [
    'so does a replacement',
    [...secrets, { ...denial('ann', 'a', -1), effect: 'allow' }],
    'allow publish # --user ann --rule 3',
    kept(2),
    ['ann pub b'],
    ['ann pub secret/a'],
  ],
  [
    'a grant within a denied topic says that it has no effect',
    secrets,
    'allow publish secret/a --user ann',
    /never allowed by this rule/,
    [],
    ['ann pub secret/a'],
  ],
  [
    'a grant for other topics has no priority',
    secrets,
    'allow publish a --user ann',
    /for user ann\)/,
    ['ann pub a'],
    [],
  ],
  ['a later denial wins', secrets, 'deny publish secret/a --user vault', silent, [], ['vault pub secret/a']],
  [
    'a denied filter stays denied',
    stock,
    'allow subscribe,receive # --user ann',
    kept(3),
    ['ann sub a/#'],
    ['ann sub #'],
  ],
  ['and concerns no narrower grant', stock, 'allow subscribe,receive a/# --user ann', silent, ['ann sub a/#'], []],
  [
    'a blocked address stays blocked',
    emqx(vault, '{deny, {ipaddr, "192.0.2.1"}, all, ["#"]}.', '{deny, all}.'),
    'allow publish a --user ann',
    kept(2),
    ['ann pub a --address 192.0.2.2'],
    ['ann pub a --address 192.0.2.1'],
  ],
  [
    'a lone {deny, all} is overridden',
    emqx('{deny, all}.'),
    'allow publish a --user ann',
    overridden(1),
    ['ann pub a'],
    ['ann pub b'],
  ],
  [
    'so is the denial for a user from RabbitMQ, by a rule that names the user',
    rabbitmq,
    'allow publish a $queue/a --user ann',
    overridden(2),
    ['ann pub a', 'ann pub $queue/a'],
    ['ann pub b'],
  ],
  ['but not by a rule for everybody', rabbitmq, 'allow publish a --everybody', kept(2), ['bob pub a'], ['ann pub a']],
  [
    'a grant goes between a specific denial and a catch-all',
    [denial('ann', 'secret/#', -1), catchAll(-2)],
    'allow publish # --user ann',
    overridden(2),
    ['ann pub a'],
    ['ann pub secret/a'],
  ],
  [
    'if there is no such priority, both denials apply',
    [denial('ann', 'secret/#', -1), catchAll(-1)],
    'allow publish # --user ann',
    /never allowed by this rule/,
    [],
    ['ann pub a', 'ann pub secret/a'],
  ],
  [
    "another user's denial does not put a grant below a catch-all",
    [denial('bob', 'secret/#', -1), catchAll(-1)],
    'allow publish # --user ann',
    overridden(2),
    ['ann pub secret/a'],
    [],
  ],
  [
    'a denial still applies to a user who joins the group later',
    [denial('bob', 'secret/#', -1)],
    'allow publish # --group root',
    /priority -1/,
    ['bob pub a --group root'],
    ['bob pub secret/a --group root'],
  ],
])('acl set after an import: %s', async (_, permissions, rule, message, allowed, denied) => {
  const { acl } = installation(permissions)
  const { code, err } = await acl(`set ${rule}`)
  expect(code, err).toBe(0)
  expect(err).toMatch(message)
  for (const question of allowed) expect((await acl(`test ${question}`)).code, question).toBe(0)
  for (const question of denied) expect((await acl(`test ${question}`)).code, question).toBe(5)
})

const blocked = [{ users: ['eve'] }, { groups: ['stolen'] }, { clientIds: ['e1'] }, { userPattern: '^eve' }]
const grantees = ['--everybody', '--user eve', '--group stolen', '--client e1']

test.each(blocked.flatMap((who) => grantees.map((grantee) => [who, grantee] as const)))(
  'a denial of everything for %j outlasts a grant for %s',
  async (who, grantee) => {
    const open = { ...catchAll(-1), effect: 'allow' }
    const { acl, text } = installation([{ ...denial('', '#', -1), who }, open])
    const before = text()
    expect((await acl(`set allow publish a ${grantee}`)).code).toBe(0)
    expect(text()).not.toBe(before)
    expect((await acl('test eve pub a --group stolen --client e1')).code).toBe(5)
  },
)

test('a rule that got a priority is not added twice', async () => {
  const { acl, text } = installation(secrets)
  await acl('set allow publish # --user ann')
  const first = text()
  expect((await acl('set allow publish # --user ann')).err).toContain('rule 3 is identical')
  expect(text()).toBe(first)
})
