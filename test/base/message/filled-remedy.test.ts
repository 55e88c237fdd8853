import { execFileSync } from 'node:child_process'
import { expect, test } from 'vitest'
import { filledRemedy, type RemedyValues } from '../../../src/base/message/filled-remedy.ts'
import { Reason } from '../../../src/base/message/reason.ts'
import { remedies } from '../../../src/base/message/remedies.ts'
import { Refusals } from '../../../src/clients/monitoring/refusals.ts'

test.each<[keyof typeof remedies, RemedyValues, string]>([
  ['publish', { topic: 'lamps/7', user: 'ann' }, 'allow publish lamps/7 --user ann '],
  ['publish', { topic: 'lamps/7' }, 'allow publish lamps/7 --user USER '],
  ['publish', { topic: 'lamps/7', isAnonymous: true }, 'allow publish lamps/7 --anonymous '],
  ['publish', { topic: '', user: '' }, 'allow publish TOPIC --user USER '],
  ['publish', { topic: 'USER', user: 'ann' }, 'allow publish USER --user ann '],
  ['publish', { topic: 'lamps/%u' }, 'allow publish TOPIC '],
  ['publish', { topic: '$delayed/60/a' }, 'allow publish TOPIC '],
  ['publish', { topic: '$tenant/north/a' }, "allow publish '$tenant/north/a' "],
  ['subscribe', { topic: '$tenant/north/a/#', tenant: 'north' }, "allow subscribe,receive 'a/#' "],
  ['shared', { topic: '$share/g/a/+' }, "allow subscribe,shared,receive 'a/+' "],
  ['consume', { topic: '$queue/jobs/a/#' }, "allow subscribe '$queue/jobs' "],
  ['consume', { topic: '$share/$queue:jobs/a/#' }, "allow subscribe '$queue/jobs' "],
  ['consume', { topic: 'a/#' }, 'allow subscribe ADDRESS '],
  ['consumeInGroup', { topic: '$share/g/$stream/log' }, "allow subscribe,shared '$stream/log' "],
  ['consumeInGroup', { topic: '$share/$stream:log:g/#' }, "allow subscribe,shared '$stream/log' "],
  ['password', { user: 'ann b' }, "godwit users passwd 'ann b'"],
  ['sqlUser', { user: 'ann' }, 'godwit users check ann '],
  ['foreignSession', { client: 'lamp-7' }, 'godwit sessions rm lamp-7 '],
  ['foreignSession', { client: 'lamp-7', tenant: 'north' }, 'godwit sessions rm CLIENT '],
])('%s with %j', (name, values, command) => {
  expect(filledRemedy(remedies[name], values)).toContain(command)
})

test.each([
  '--everybody',
  '-y',
  "a'b",
  'a"b',
  'a\\',
  'a\u2019b',
  'a\nb',
  '\u001b[2J',
  'a\u202eb',
  'a\u2028',
  'a'.repeat(97),
])('the placeholders stay for %j', (value) => {
  for (const remedy of Object.values(remedies))
    expect(filledRemedy(remedy, { topic: value, user: value, client: value })).toBe(remedy)
})

test.each(['a b', '$(echo x)', '`echo x`', 'a; echo x', '$HOME', '$&', '*', '~', '#', '{a,b}', 'a|b', 'küche'])(
  'a shell reads %j as one literal argument, also when it is copied from the JSON log',
  (value) => {
    const logged = JSON.stringify(filledRemedy(remedies.publish, { topic: value, user: value }))
    const words = /allow publish (.*) \(or /.exec(logged)![1]!
    const printed = execFileSync('sh', ['-c', `printf '%s\\n' ${words}`], { encoding: 'utf8' })
    expect(printed).toBe(`${value}\n--user\n${value}\n`)
  },
)

test('a remedy with values fits the device registry, and has no quotes of its own', () => {
  const long = ' '.repeat(96)
  for (const topic of [long, `$queue/${'q'.repeat(89)}`])
    for (const remedy of Object.values(remedies)) {
      const filled = filledRemedy(remedy, { topic, user: long, client: long })
      expect(filled.length).toBeLessThanOrEqual(400)
      if (filled !== remedy) expect(remedy).not.toMatch(/['"`]/)
    }
})

test('a name in another remedy is not taken for a placeholder', () => {
  expect(filledRemedy('raise tenants.USER.sessions', { user: 'ann' })).toBe('raise tenants.USER.sessions')
})

test('the log, the event and the device registry get the values', () => {
  const seen: string[] = []
  const keep = ({ remedy }: { remedy: string }): void => void seen.push(remedy)
  const refusals = new Refusals({
    log: { warn: keep },
    clock: { now: () => 0, wall: () => 0 },
    events: { refused: keep },
    onRefused: (_: unknown, report: { remedy: string }) => keep(report),
  } as never)
  const peer = { clientId: 'lamp-7', username: 'ann', isIdentified: true, remote: '192.0.2.1:1' }
  const refusal = { reason: Reason.notAuthorized, message: 'denied', facts: { remedy: remedies.publish } }
  refusals.message(peer as never, 'lamps/7', refusal, 'not-authorized')
  expect(seen).toEqual(Array(3).fill(expect.stringContaining('allow publish lamps/7 --user ann ')))
})
