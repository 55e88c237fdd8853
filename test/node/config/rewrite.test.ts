import { expect, test } from 'vitest'
import { needsRestart } from '../../../src/node/config/settings.ts'
import { errorText, load } from './given.ts'

test('rules and automatic subscriptions are read, and a reload applies them', () => {
  const file = `
    rewrite: [{ from: 'v1/+/data', to: 'devices/$1/telemetry', who: anonymous }]
    autoSubscribe: [{ filter: 'devices/%u/commands' }]`
  expect(load({ file })).toMatchObject({
    rewrite: [{ from: 'v1/+/data', to: 'devices/$1/telemetry', who: { anonymous: true } }],
    autoSubscribe: [{ filter: 'devices/%u/commands', qos: 1 }],
  })
  expect(['rewrite.0.to', 'autoSubscribe.0.qos'].some(needsRestart)).toBe(false)
})

test.each([
  ['a/+/+', 'b/$1', /\$2 must fill a whole level.*only: publish/],
  ['a/+', 'b/x-$1', /\$1 must fill a whole level/],
  ['a/+', 'b/$1/$1', /\$1 must be used only once/],
  ['a/#', 'b/$1/c', /must come last/],
  ['a', '$queue/jobs', /only: publish/],
])('%s to %s is only for publishing', (from, to, error) => {
  expect(errorText({ file: JSON.stringify({ rewrite: [{ from, to }] }) })).toMatch(error)
  expect(load({ file: JSON.stringify({ rewrite: [{ from, to, only: 'publish' }] }) }).rewrite).toHaveLength(1)
})

test.each([
  [{ from: 'a/+', to: 'b/$2' }, /rewrite\.0\.to.*has \$2, but from has no such wildcard/],
  [{ from: 'a/+', to: 'b/$0/$1' }, /has \$0/],
  [{ from: 'a/+', to: 'b/+' }, /rewrite\.0\.to.*must not contain wildcards/],
  [{ from: 'a/#/b', to: 'b' }, /rewrite\.0\.from/],
  [{ from: 'a/%u', to: 'b' }, /rewrite\.0\.from.*cannot contain %c or %u/],
  [{ from: '$share/g/a', to: 'b' }, /rewrite\.0\.from.*shared subscription/],
  [{ from: 'a', to: '' }, /rewrite\.0\.to/],
  [{ from: 'a', to: '$tenant/north/a', only: 'publish' }, /not a topic that clients can publish to/],
  [{ from: 'a', to: '$tenant/north/a', only: 'subscribe' }, /not a topic that subscriptions can be rewritten to/],
  [{ from: 'a', to: '$SYS/broker/uptime' }, /add only: subscribe/],
  [{ from: 'a/+', to: '$share/$1/b' }, /fixed group/],
  [{ from: 'a', to: '$share/$queue:jobs/b' }, /fixed group/],
  [{ from: 'a', to: 'b', who: {} }, /rewrite\.0\.who/],
])('rejects the rule %j', (rule, error) => {
  expect(errorText({ file: JSON.stringify({ rewrite: [rule] }) })).toMatch(error)
})

test.each([
  [{ filter: 'a/#/b' }, /autoSubscribe\.0\.filter/],
  [{ filter: '$queue/jobs' }, /cannot name a queue or stream/],
  [{ filter: '$exclusive/a' }, /\$share\/GROUP\/a/],
  [{ filter: 'a', qos: 3 }, /autoSubscribe\.0\.qos.*0, 1 or 2/],
])('rejects the automatic subscription %j', (entry, error) => {
  expect(errorText({ file: JSON.stringify({ autoSubscribe: [entry] }) })).toMatch(error)
})
