import { expect, test } from 'vitest'
import { type RemedyArguments, remedyText } from '../../../src/admin/alarms/remedy.ts'
import type { AlarmNames } from '../../../src/admin/api/status.ts'

type Row = [keyof RemedyArguments, AlarmNames | undefined, string]

test.each<Row>([
  ['client', { client: 'lamp 7' }, "'lamp 7'"],
  ['client', { client: 'lamp', tenant: 'north' }, 'lamp --tenant north'],
  ['client', { client: 'cluster evict NODE', node: 'b' }, "'cluster evict NODE'"],
  ['command', { command: 'c1' }, 'c1'],
  ['node', { node: 'b' }, 'b'],
  ['output', { output: 'cloud' }, 'cloud'],
  ['output', { source: '$output/cloud' }, 'cloud'],
  ['queue', { source: '$queue/jobs:3@north' }, "'jobs@north'"],
  ['stream', { source: '$stream/log' }, 'log'],
  ['consumerGroup', { source: '$stream/log', group: 'bi' }, 'log --group bi'],
  ['transaction', { transaction: 't', user: 'ann' }, 't --user ann'],
  ['transaction', { transaction: 't' }, 't'],
])('%s with %j', (name, names, text) => {
  expect(remedyText((values) => values[name], names)).toBe(text)
})

test.each<Row>([
  ['client', undefined, 'ID'],
  ['client', { client: "a'; reboot; '" }, 'ID'],
  ['client', { client: '--yes' }, 'ID'],
  ['client', { client: `${'a'.repeat(200)}…` }, 'ID'],
  ['client', { client: 'lamp', tenant: '-north' }, 'ID'],
  ['queue', { source: '$stream/log' }, 'NAME'],
  ['consumerGroup', { source: '$stream/log', client: 'reader' }, 'NAME --group GROUP'],
  ['consumerGroup', { source: '$stream/log', group: '' }, 'NAME --group GROUP'],
])('%s is a placeholder with %j', (name, names, text) => {
  expect(remedyText((values) => values[name], names)).toBe(text)
})

test('a text is never searched for placeholders', () => {
  expect(remedyText('sessions kick ID', { client: 'lamp' })).toBe('sessions kick ID')
})
