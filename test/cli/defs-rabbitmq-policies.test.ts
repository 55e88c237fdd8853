import { expect, test } from 'vitest'
import { parseRabbitmq } from '../../src/cli/commands/defs/rabbitmq/file.ts'
import { Policies, type QueueType } from '../../src/cli/commands/defs/rabbitmq/policies.ts'

const vhost = '/'
const policy = (definition: object, priority = 0) => ({
  vhost,
  name: `p${priority}`,
  pattern: '',
  definition,
  priority,
})

/** What a file adds to a queue, and its warnings about skipped policies. */
function applied(json: object, type: QueueType, own: object = {}) {
  const queues = [{ vhost, name: 'a', arguments: own }]
  const file = parseRabbitmq('file', { ...json, queues }, undefined)
  const warnings: string[] = []
  const policies = new Policies(file, (subject, text) => warnings.push(`${subject}: ${text}`))
  const added = policies.ofQueue(file.queues[0]!, type)
  return { added, skipped: warnings.filter((text) => text.includes('skips')) }
}

test.each([
  ['classic', 'delivery-limit', '4.2.5', true],
  ['classic', 'max-age', '4.2.5', true],
  ['classic', 'queue-leader-locator', '3.12.1', true],
  ['classic', 'queue-leader-locator', '4.2.5', false],
  ['classic', 'ha-mode', '3.12.1', false],
  ['quorum', 'ha-mode', '3.12.1', true],
  ['quorum', 'queue-mode', undefined, true],
  ['quorum', 'queue-version', '4.2.5', false],
  ['quorum', 'alternate-exchange', '4.2.5', false],
  ['stream', 'message-ttl', '4.2.5', true],
  ['stream', 'initial-cluster-size', '4.2.5', false],
] as const)('type %s, policy with %s, version %s: the next policy applies: %s', (type, key, version, isSkipped) => {
  const both = [policy({ 'max-length-bytes': 9 }), policy({ [key]: 1, 'max-length-bytes': 3 }, 1)]
  const parameters = both.map((value) => ({ vhost, name: value.name, component: 'operator_policy', value }))
  for (const section of [{ policies: both }, { parameters }])
    expect(applied({ rabbit_version: version, ...section }, type)).toEqual({
      added: { 'x-max-length-bytes': isSkipped ? 9 : 3 },
      skipped: isSkipped ? [expect.stringMatching(`"p1".*${type}.*${key}`)] : [],
    })
})

test.each([
  ['classic', 'overflow', 'drop-head', 'reject-publish', false],
  ['quorum', 'overflow', 'drop-head', 'reject-publish', true],
  ['quorum', 'dead-letter-exchange', 'own', 'other', false],
  ['quorum', 'max-length-bytes', 3, 9, false],
  ['stream', 'max-length-bytes', 3, 9, true],
  ['stream', 'max-age', '1D', '7D', true],
] as const)('type %s, %s: the argument %s is replaced by %s of a policy: %s', (type, key, own, value, isReplaced) => {
  const { added } = applied({ policies: [policy({ [key]: value })] }, type, { [`x-${key}`]: own })
  expect(added).toEqual(isReplaced ? { [`x-${key}`]: value } : {})
  expect(applied({}, type, { [`x-${key}`]: own }).added).toEqual({})
})
