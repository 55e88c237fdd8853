import { expect, test } from 'vitest'
import { withLabels } from '../../../src/admin/web/labels.ts'

const labels = new Map(
  Object.entries({
    topic: 'Topic',
    topics: 'Topic filters',
    where: 'Attributes',
    clientIds: 'Client IDs',
    stopAfterFailures: 'Stop after failures',
    answer: 'By correlation data',
    answerTopic: 'On this topic',
    answerIf: 'Answer if',
    succeedsIf: 'Success if',
  }),
)

test.for([
  ['stopAfterFailures: must be a number', 'Stop after failures: must be a number'],
  ['where: is wrong', 'Attributes: is wrong'],
  ['to.where: is wrong', 'Attributes: is wrong'],
  ['to: where: is wrong', 'Attributes: is wrong'],
  ['to: matches nothing', 'Devices: matches nothing'],
  ['topics.0: is wrong', 'Topic filters: is wrong'],
  ['no message was accepted: messages.0: topic: is wrong', 'Topic: is wrong'],
  ['who.clientIds.2: is wrong', 'Client IDs: is wrong'],
  [
    'add --answer-topic with --answer-if (answerTopic, answerIf), or --answer (answer) for MQTT 5',
    'add "On this topic" with "Answer if", or "By correlation data" for MQTT 5',
  ],
  ['also specify succeedsIf (--succeeds-if), or not', 'also specify "Success if", or not'],
  ['an offset requires a partition (--partition)', 'an offset requires a partition'],
  ['revoke this fingerprint again (--fingerprint) to verify', 'revoke this fingerprint again to verify'],
])('%s', ([message, shown]) => expect(withLabels(message!, labels)).toBe(shown))

test.for([
  'columns.topic: is wrong',
  'unknownField: is wrong',
  'there is no user "answerIf --topic"',
  'run godwit commands send --topic TOPIC; then wait',
  'payload.answerIf is missing in a/answerIf',
  'raise the limit (limits.packetBytes), or (maxBytes)',
])('%s stays as it is', (message) => expect(withLabels(message, labels)).toBe(message))
