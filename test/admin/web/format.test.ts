import { expect, onTestFinished, test, vi } from 'vitest'
import { parsePosition } from '../../../src/cli/support/destinations/position.ts'
import { destinationName, withLocalZone, words } from '../../../src/admin/web/format.ts'
import { encodeName } from '../../../src/base/message/amqp/names.ts'
import { parseStart } from '../../../src/destinations/stream/start.ts'

test.for(['Europe/Berlin', 'America/St_Johns'])('in %s, a position means the same as in a command', (zone) => {
  vi.stubEnv('TZ', zone)
  onTestFinished(() => void vi.unstubAllEnvs())
  expect(new Date(0).getTimezoneOffset()).not.toBe(0)
  for (const text of [
    '2026-01-15 14:00',
    ' 2026-07-15t14:00:01,25 ',
    '2026/7/5 4:0:0',
    '2026-07-15',
    '20260715T1400',
    '20260715140000',
    '2026-03-29 02:30',
    '2026-10-25 02:30',
    '2026-01-15 24:00',
    '2026-01-15T14:00Z',
    '2026-01-15 14:00-05',
    'latest',
    '7',
    '20260715',
    '202607151400',
    '1768471200000',
  ])
    expect(parseStart(withLocalZone(text)), text).toEqual(parseStart(parsePosition(text)))
  for (const text of ['2026-02-30', '2026-01-15 14:61']) expect(parseStart(withLocalZone(text))).toBeUndefined()
})

test.for([
  ['administrativeAction: banned', 'administrative action: banned'],
  ['sessionTakenOver', 'session taken over'],
  ['not-allowed (3 times)', 'not allowed (3 times)'],
  ['dead-letter', 'dead letter'],
  ['the client myDevice-one has left', 'the client myDevice-one has left'],
])('the reason %s is shown as words', ([reason, shown]) => expect(words(reason!)).toBe(shown))

test.for(['eu orders', 'Köln/jobs@host', 'a~20b', '100%', 'plain'])('the AMQP queue %s is shown by that name', (name) =>
  expect(destinationName(encodeName(name))).toBe(name),
)
