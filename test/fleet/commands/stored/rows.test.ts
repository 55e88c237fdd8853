import { expect, test } from 'vitest'
import { outcomeAt, outcomeOf, stateOf, timeOf, witnessFor } from '../../../../src/fleet/commands/outcomes.ts'
import { NameLookup, namesIn, NewRecipients } from '../../../../src/fleet/commands/recipient-names.ts'
import {
  changedHeader,
  commandId,
  decodeHeader,
  encodeAnswer,
  encodeHeader,
  isValidRow,
  mergeRows,
  noControl,
  tombstone,
} from '../../../../src/fleet/commands/rows.ts'
import { type RecipientReason, recipientReasons, recipientStates } from '../../../../src/fleet/commands/states.ts'
import { SeededRandom } from '../../../support/random.ts'
import { draftOf, sleeping } from './kit.ts'

const id = commandId(1000, new Uint8Array(4))
const command = { ...draftOf(), id, createdMs: 1000, expiresMs: 61_000, cancelledMs: undefined, size: 1 }
const header = encodeHeader(command)
const reasons = [undefined, ...Object.keys(recipientReasons)] as (RecipientReason | undefined)[]
const waiting = outcomeOf('waiting', 0)

function controlled(random: SeededRandom): string {
  const [isPaused, isRevocable] = [random.below(2) === 0, random.below(2) === 0]
  const control = { ...noControl, revision: random.below(3), isPaused, isRevocable }
  return changedHeader(header, { cancelledMs: isRevocable ? 7 : random.pick([undefined, 7, 9]), control })
}

const randomRows: Record<string, (random: SeededRandom) => string> = {
  h: (random) =>
    random.pick([
      header,
      header,
      tombstone,
      changedHeader(header, { cancelledMs: random.below(100) }),
      controlled(random),
    ]),
  a0: (random) => encodeAnswer(random.bytes(random.below(4)), 2, random.below(3)),
  o0: (random) =>
    Array.from({ length: 4 + random.below(2) }, () =>
      outcomeOf(
        random.pick(recipientStates),
        random.below(80),
        random.pick(reasons),
        witnessFor(random.pick(['a', 'b'])),
      ),
    ).join(''),
}

test.each(Object.keys(randomRows))('the merge of rows %s depends neither on their order nor on repeats', (kind) => {
  const merge = (known: string, other: string): string => mergeRows(known, other, id + kind)
  for (let seed = 1; seed <= 300; seed++) {
    const random = new SeededRandom(seed)
    const [a, b, c] = [1, 2, 3].map(() => randomRows[kind]!(random)) as [string, string, string]
    const all = merge(merge(a, b), c)
    expect([merge(a, merge(b, c)), merge(merge(c, a), b), merge(all, b)], `seed ${seed}`).toEqual([all, all, all])
    expect(isValidRow(id + kind, all), `seed ${seed}`).toBe(true)
  }
})

test('for each recipient the later state wins, and then the later time', () => {
  for (let seed = 1; seed <= 100; seed++) {
    const random = new SeededRandom(seed)
    const rows = [1, 2, 3].map(() => randomRows.o0!(random))
    const merged = rows.reduce((known, other) => mergeRows(known, other, `${id}o0`))
    const rank = (row: string, at: number): number =>
      recipientStates.indexOf(stateOf(outcomeAt(row, at))) * 1000 + timeOf(outcomeAt(row, at))
    for (const at of [0, 1, 2, 3])
      expect(rank(merged, at), `seed ${seed}`).toBe(Math.max(...rows.map((row) => rank(row, at))))
  }
})

test('the tombstone wins over a cancellation, and that over a plain header', () => {
  const cancelled = mergeRows(header, changedHeader(header, { cancelledMs: 5 }), `${id}h`)
  expect(decodeHeader(id, cancelled)).toEqual({ ...command, cancelledMs: 5 })
  expect(mergeRows(cancelled, tombstone, `${id}h`)).toBe(tombstone)
})

test.each([
  ['an unknown kind', 'x0', waiting],
  ['a header that is not JSON', 'h', header.slice(0, -1)],
  ['a header without recipients', 'h', encodeHeader({ ...command, size: 0 })],
  ['a header with a wildcard', 'h', encodeHeader({ ...command, topic: 'a/#' })],
  ['a tombstone of outcomes', 'o0', tombstone],
  ['a cut outcome', 'o0', waiting.slice(1)],
  ['an unknown state', 'o0', `9${waiting.slice(1)}`],
  ['too many outcomes', 'o0', waiting.repeat(257)],
  ['a name without a mark', 'n0', '\u0002d\u0001pump\u0002'],
  ['an answer that is not Base64', 'a0', '0000000000!'],
])('a row of another node is refused: %s', (_, kind, row) => {
  expect(isValidRow(id + kind, row)).toBe(false)
})

test('names with any characters are found at their positions', () => {
  const recipients = new NewRecipients(() => 'd\u0002')
  for (const name of ['ab', 'a', 'a\nb', 'a\u0002=', '日本', 'x'.repeat(999), ...'0123456789ABCDEFGHIJKLMNOPQRSTUV'])
    recipients.add(sleeping(name))
  const row = Array.from(recipients, ({ text }) => text).join('')
  expect(isValidRow(`${id}n0`, row)).toBe(true)
  const lookup = new NameLookup(row)
  expect(namesIn(row).map(({ key }) => lookup.find(key)?.offset)).toEqual([...Array(38).keys()])
  expect(namesIn(row).map((_, at) => lookup.at(at))).toEqual(namesIn(row))
})

test('a header keeps why its selection may lack devices, within bounds, and one of 0.6.0 has no such fields', () => {
  const incomplete = Array.from({ length: 6 }, () => 'x'.repeat(401))
  expect(decodeHeader(id, encodeHeader({ ...command, incomplete, isMissingDevices: true }))).toMatchObject({
    incomplete: Array.from({ length: 5 }, () => 'x'.repeat(400)),
    isMissingDevices: true,
  })
  expect(header).not.toMatch(/incomplete|isMissingDevices/)
  expect(decodeHeader(id, header)).toMatchObject({ incomplete: [], isMissingDevices: false })
})

test('%d is plain text in a header of 0.6.0, and a placeholder in a new one', () => {
  const topics = { topic: 'a/%d/%%d/%c', answerTopic: 'caf%d0' }
  const ofOldRelease = header.replace(`"topic":"${command.topic}"`, JSON.stringify(topics).slice(1, -1))
  expect(decodeHeader(id, ofOldRelease)).toMatchObject({ topic: 'a/%%d/%%d/%c', answerTopic: 'caf%%d0' })
  for (const fields of [{ topic: topics.topic }, { answerTopic: topics.answerTopic }])
    expect(decodeHeader(id, encodeHeader({ ...command, ...fields }))).toMatchObject(fields)
})

test('a resume wins over the stop before it, and a cancellation over each resume', () => {
  const stopped = changedHeader(header, { cancelledMs: 5, stop: 'new', control: { ...noControl, isRevocable: true } })
  const resumed = changedHeader(stopped, { cancelledMs: undefined, control: { ...noControl, revision: 6 } })
  const cancelled = changedHeader(header, { cancelledMs: 9 })
  expect([mergeRows(header, stopped, `${id}h`), mergeRows(stopped, resumed, `${id}h`)]).toEqual([stopped, resumed])
  expect(mergeRows(resumed, cancelled, `${id}h`)).toBe(cancelled)
})
