import { expect, test } from 'vitest'
import { filledAlarmRemedy, type RemedyNames } from '../../../src/admin/api/alarm-remedy.ts'

test.each<[string, RemedyNames, string]>([
  ['sessions kick ID', { client: 'lamp 7' }, "sessions kick 'lamp 7'"],
  ['(sessions rm ID)', { client: 'lamp', tenant: 'north' }, '(sessions rm lamp --tenant north)'],
  ['commands resume ID, commands cancel ID', { command: 'c1' }, 'commands resume c1, commands cancel c1'],
  ['commands send --remaining-in ID', { command: 'c1' }, 'commands send --remaining-in c1'],
  ['cluster evict NODE', { node: 'b' }, 'cluster evict b'],
  ['outputs show NAME', { output: 'cloud' }, 'outputs show cloud'],
  ['dlq ls --output NAME', { source: '$output/cloud' }, 'dlq ls --output cloud'],
  ['dlq ls --queue NAME', { source: '$queue/jobs:3@north' }, "dlq ls --queue 'jobs@north'"],
  ['streams add NAME --unset', { source: '$stream/log' }, 'streams add log --unset'],
  ['streams rm NAME --group GROUP', { source: '$stream/log', group: 'bi' }, 'streams rm log --group bi'],
  ['streams abort ID --user NAME', { transaction: 't', user: 'ann' }, 'streams abort t --user ann'],
  ['streams abort ID --user NAME', { transaction: 't' }, 'streams abort t'],
  ['sessions kick ID', { client: 'cluster evict NODE', node: 'b' }, "sessions kick 'cluster evict NODE'"],
])('%s with %j', (remedy, names, filled) => {
  expect(filledAlarmRemedy(remedy, names)).toBe(filled)
})

test.each<[string, RemedyNames | undefined]>([
  ['sessions kick ID', undefined],
  ['sessions kick ID', { client: "a'; reboot; '" }],
  ['sessions kick ID', { client: '--yes' }],
  ['sessions kick ID', { client: `${'a'.repeat(200)}…` }],
  ['sessions rm ID', { client: 'lamp', tenant: '-north' }],
  ['devices revoke ID', { client: 'lamp' }],
  ['queues rm NAME', { source: '$stream/log' }],
  ['streams rm NAME --group GROUP', { source: '$stream/log', client: 'reader' }],
])('%s keeps its placeholder with %j', (remedy, names) => {
  expect(filledAlarmRemedy(remedy, names)).toBe(remedy)
})
