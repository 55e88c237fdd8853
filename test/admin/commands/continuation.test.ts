import { expect, test } from 'vitest'
import { Continuation } from '../../../src/admin/commands/continuation.ts'
import { commandBy } from '../../../src/admin/commands/names.ts'
import { finish, visitInSteps } from '../../../src/base/util/steps.ts'
import type { Command, Progress } from '../../../src/fleet/commands/command.ts'
import type { Commands } from '../../../src/fleet/commands/commands.ts'

/** One letter for each device: not sent, waiting, succeeded, unconfirmed, failed. A dot: no recipient. */
const outcomes: Record<string, Partial<Progress>> = {
  n: { state: 'cancelled', result: 'failed', reason: 'rate' },
  w: { state: 'waiting', result: 'open' },
  s: { state: 'answered', result: 'succeeded' },
  u: { state: 'sent', result: 'unconfirmed' },
  f: { state: 'answered', result: 'failed', reason: 'error-answer' },
}
const [A, B, C] = ['a', 'b', 'c'].map((letter) => letter.repeat(17)) as [string, string, string]
const owner = { user: undefined, tenant: undefined, isAnyClient: false, isByTopic: false }

type Row = readonly [outcomes: string, fields?: Partial<Command>]
type To = Pick<Command, 'failedIn' | 'remainingIn'>

/** The rows are the commands A, B and C. */
function history(rows: readonly Row[]) {
  const all = rows.map(([letters, fields], at) => ({
    id: [A, B, C][at]!,
    topic: 't',
    selection: '',
    letters,
    ...fields,
  }))
  const lettersOf = (command: Command): string => all.find((one) => one.id === command.id)!.letters
  const cancelled: string[] = []
  const commands = {
    latest: () => all.toReversed(),
    get: (id: string) => all.find((one) => one.id === id),
    cancel: (id: string) => cancelled.push(id),
    countsOf: (command: Command) => ({ statuses: { 'not-sent': lettersOf(command).split('n').length - 1 } }),
    visit: (command: Command, visitor: (name: object, progress: object) => void) =>
      visitInSteps(lettersOf(command).split('').entries(), 5, ([at, letter]) => {
        if (letter !== '.') visitor({ ...owner, id: String(at) }, outcomes[letter]!)
      }),
  } as unknown as Commands
  const select = (to: To, topic = 't', among = '01234') => {
    const continuation = finish(Continuation.of(commands, { to, topic }))
    const devices = among.split('').map((id) => ({ ...owner, id }))
    const selected = devices.filter((device) => continuation.includes(device) && continuation.admit(device))
    return { continuation, ids: selected.map(({ id }) => id).join('') }
  }
  return { all, commands, cancelled, select }
}

// prettier-ignore
test.each<[string, Row[], To, string]>([
  ['no continuation', [['sfnnw']], { remainingIn: A }, '23'],
  ['a continuation', [['nnnnn'], ['sfwun', { remainingIn: A }]], { remainingIn: A }, '4'],
  ['a continuation on another topic', [['nn'], ['s.', { remainingIn: A, topic: 'x' }]], { remainingIn: A }, '1'],
  ['a continuation by 0.8.0', [['nn'], ['s.', { selection: `remainingIn=${A}, group=g` }]], { remainingIn: A }, '1'],
  ['two continuations in a row', [['nnn'], ['snn', { remainingIn: A }], ['.sn', { remainingIn: B }]], { remainingIn: A }, '2'],
  ['a sibling', [['nnn'], ['snn', { remainingIn: A }], ['.w.', { remainingIn: A }]], { remainingIn: B }, '2'],
  ['an unrelated command', [['nn'], ['ss']], { remainingIn: A }, '01'],
  ['a retry that has stopped', [['ff'], ['fn', { failedIn: A }]], { remainingIn: B }, '1'],
  ['a late success before the retry', [['fs'], ['nn', { failedIn: A }]], { remainingIn: B }, '0'],
  ['a retry', [['fffnn'], ['swfsn', { failedIn: A }]], { failedIn: A }, '2'],
  ['a retry, with both fields', [['fffnn'], ['swfsn', { failedIn: A }]], { failedIn: A, remainingIn: A }, '24'],
  ['a stop', [['sffnn']], { failedIn: A }, '12'],
  ['a continuation that has failed', [['fnnn'], ['.fsn', { remainingIn: A }]], { failedIn: A }, '01'],
  ['a retry that has not reached a device', [['ff'], ['fn', { failedIn: A }]], { failedIn: A }, '01'],
  ['a request for the logs', [['fn'], ['ss', { failedIn: A, topic: 'logs' }]], { failedIn: A }, '0'],
])('selects after %s', (_, rows, to, ids) => {
  expect(history(rows).select(to).ids).toBe(ids)
})

test('a repeated retry on a corrected topic selects no device twice', () => {
  const { select } = history([['ff'], ['sf', { failedIn: A, topic: 'right' }]])
  expect(select({ failedIn: A }, 'right').ids).toBe('1')
})

// prettier-ignore
test.each<[string, Row[], To, string, string[]]>([
  ['its remaining devices', [['fn', { stop: 'new' }]], { remainingIn: A }, '01', [A]],
  ['only its failed devices', [['fn', { stop: 'new' }]], { failedIn: A }, '01', []],
  ['the failed devices, if none remain', [['fs', { stop: 'new' }]], { failedIn: A }, '01', [A]],
  ['those of a stopped continuation', [['fnn'], ['.fn', { remainingIn: A, stop: 'new' }]], { remainingIn: A }, '012', [B]],
])('cancels a stopped command if a resume would repeat it: %s', (_, rows, to, among, expected) => {
  const { select, cancelled } = history(rows)
  select(to, 't', among).continuation.takeOver()
  expect(cancelled).toEqual(expected)
})

test('a resume during the selection rejects the continuation', () => {
  const { select, all } = history([['fn', { stop: 'new' }]])
  const { continuation } = select({ remainingIn: A })
  continuation.check()
  all[0]!.stop = undefined
  expect(() => continuation.check()).toThrow('has just been resumed')
})

test('a name that two sides of a network partition have accepted selects neither command', () => {
  const { commands } = history([
    ['n', { name: 'fw' }],
    ['n', { name: 'fw' }],
  ])
  expect(() => commandBy(commands, 'fw')).toThrow(`use an ID: ${B}, ${A}`)
})
