import { test } from 'vitest'
import type { LoadProfile } from './fleet.ts'
import { bursts, runSeed, shapes } from './seeds.ts'

const moves: Partial<LoadProfile> = { move: 25 }
const movesAndCrashes: Partial<LoadProfile> = { move: 15, crash: 4 }
const movesAndRaces: Partial<LoadProfile> = { move: 25, leave: 6, race: 4, wills: 40 }
const movesAndPartitions: Partial<LoadProfile> = { move: 10, leave: 4, part: 4, oneWay: 2, pause: 2 }
const everything: Partial<LoadProfile> = {
  ...{ move: 10, leave: 4, race: 3, wills: 30, crash: 4, part: 3, oneWay: 2, breaks: 3, pause: 2 },
}

/** Seeds that revealed a bug in the broker, the checker or the simulated clients, and that have no scripted scenario. */
const found: readonly (readonly [seed: number, profile: Partial<LoadProfile>, what: string])[] = [
  [1070, moves, 'a third node knew that a session had left its node, but not where it was, and created a new one'],
  [558, movesAndCrashes, 'checker error: state that a node had restored at its start was reported as a leak'],
  [
    399,
    movesAndRaces,
    'checker error: a CONNECT that its client had abandoned created a session after the next CONNECT',
  ],
  [
    684,
    movesAndRaces,
    'error of the simulated client: it kept its in-flight messages after a session that ended with its connection',
  ],
  [
    1070,
    movesAndRaces,
    'checker error: an abandoned CONNECT created a second session on a node that did not know the first one yet',
  ],
  [388, movesAndPartitions, 'checker error: a clean start did not end a session that its node could not know'],
  [
    898,
    movesAndPartitions,
    'checker error: a session expired during its handover, and an abandoned CONNECT created another one',
  ],
  [371, everything, 'a session was handed over to a node that already knew a newer one: both nodes remained its owner'],
  [
    249,
    movesAndCrashes,
    'a restarted node accepted clients before it had contact with a node that it remembered, and created a new session',
  ],
  [
    1026,
    everything,
    'a node without a link to the new owner learned that a session had left, and discarded the messages that it had to forward',
  ],
  [2173, everything, 'acknowledged messages were delivered again by a previous node of the session'],
  [
    506,
    { move: 12, leave: 4, drain: 3, expires: 10 },
    'a client connected while a draining node handed over its session to the same node, and a subscription was never removed',
  ],
  [285, { crash: 25, publish: 70 }, 'checker error: streams that another node had ended were reported as a leak'],
  [
    3113,
    { move: 12, crash: 5, breaks: 2, expires: 25, classes: true },
    'after a crash, a packet id that the client still used was assigned to another message',
  ],
  [
    9614,
    { move: 8, crash: 2, part: 2, evict: 2 },
    'checker error: state for late messages to an ended session, which is checked after a start, was reported as a leak',
  ],
  [
    13875,
    everything,
    'checker error: a session behind a partition, which a clean start could not end, existed again afterwards',
  ],
  [
    14373,
    { move: 12, leave: 4, drain: 3, expires: 10 },
    'checker error: a session that had just been created on another node, and that a clean start could not end, existed afterwards',
  ],
  [
    63,
    bursts[3]!,
    'checker error: the session of a clean start ended before the node of the older session returned, which then existed again',
  ],
  [
    1046,
    bursts[2]!,
    'a node that had handed over a session without knowing it continued with an epoch that another node also used',
  ],
  [
    3381,
    bursts[1]!,
    'checker error: a client with a session on each side of a partition published a message in both, and it was delivered twice',
  ],
  [
    3088,
    bursts[0]!,
    'checker error: a client had unsubscribed in its newer session, and received messages of the older one after both were merged',
  ],
  [
    4883,
    bursts[3]!,
    'checker error: messages queued for a session that a clean start had not ended were delivered to the next session',
  ],
]

/** Seeds that revealed a bug with load profiles that no longer exist. They run with all current profiles. */
const withAllProfiles = [244, 447, 625, 681, 1250, 1361]

test.each(found)('seed %i, %o: %s', (seed, profile) => {
  runSeed(seed, undefined, profile)
})

test.each(withAllProfiles)('seed %i, with each load profile', (seed) => {
  for (const shape of shapes) runSeed(seed, undefined, shape)
})
