import { expect, test } from 'vitest'
import { decide, type Offer, type Verdict } from '../../../../src/fleet/commands/delivery/offer.ts'

const ready: Offer = {
  isDue: true,
  isBeyondLimit: false,
  hasValidTopics: true,
  isPermitted: true,
  isSubscribed: true,
  isOutdated: false,
  hasQueue: false,
  held: undefined,
  subscribeMs: 0,
  fitsPacket: true,
  isRepeat: false,
  repeatMs: 0,
  answerMs: 0,
  awaitsRetained: false,
  isCongested: false,
}
const held = { isOnSameTopic: false, isOverdue: false }

/** In the order of their precedence. */
const obstacles: [Partial<Offer>, Verdict][] = [
  [{ isDue: false }, 'skip'],
  [{ isBeyondLimit: true }, 'beyond-limit'],
  [{ hasValidTopics: false }, 'bad-name'],
  [{ isPermitted: false }, 'not-permitted'],
  [{ isSubscribed: false }, 'not-subscribed'],
  [{ isOutdated: true, hasQueue: true }, 'behind-queue'],
  [{ isOutdated: true }, 'superseded'],
  [{ subscribeMs: 1 }, 'earlier-command'],
  [{ fitsPacket: false }, 'too-large'],
  [{ isRepeat: true, repeatMs: 1 }, 'no-acknowledgement'],
  [{ answerMs: 1 }, 'earlier-question'],
  [{ awaitsRetained: true }, 'busy'],
  [{ isCongested: true }, 'busy'],
]

test.each(obstacles)('%j gives %s, whichever later obstacle also applies', (facts, verdict) => {
  for (const [later] of obstacles.slice(obstacles.findIndex(([one]) => one === facts)))
    expect(decide({ ...ready, ...later, ...facts })).toBe(verdict)
})

test.each<[string, Partial<Offer>, Verdict]>([
  ['nothing is in the way', {}, 'send'],
  ['a queue alone is no obstacle', { hasQueue: true }, 'send'],
  ['a newer message follows an outdated command', { isOutdated: true, held: { ...held, isOnSameTopic: true } }, 'send'],
  ['the newer message has another topic', { isOutdated: true, held }, 'superseded'],
  ['a first copy has no backoff', { repeatMs: 1 }, 'send'],
  ['a repeat waits for no earlier answer', { isRepeat: true, answerMs: 1 }, 'send'],
  ['a held message waits for an earlier answer too', { answerMs: 1, held }, 'earlier-question'],
  ['a held message has waited long enough', { answerMs: 1, held: { ...held, isOverdue: true } }, 'send'],
  ['the retained message is behind the held queue', { awaitsRetained: true, held }, 'send'],
  ['a held message does not pass a full socket', { isCongested: true, held }, 'busy'],
])('%s', (_, facts, verdict) => {
  expect(decide({ ...ready, ...facts })).toBe(verdict)
})
