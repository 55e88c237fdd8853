// While the first message of an output fails, later messages are tried, so that the rule of `Suspect` can tell a bad message from an
// outage. Each one that fails becomes a suspect too. The attempts between two back-offs are a round.

import type { Clock } from '../../base/host.ts'
import { backOff } from '../../base/util/back-off.ts'
import type { OutputRecord } from '../../payloads/expressions/record.ts'
import { proofs, Suspect, withChanceFailures } from '../bad-message.ts'
import type { Blocked, Retry } from '../sink.ts'
import type { OutputSource } from '../source/source.ts'

/** The wait before a suspect is repeated. */
const repeatDelayMs = { first: 50, most: 500 }
/** A failure that names the content is believed after this time, if no other message can be tried. */
const hintMs = 2000
/** Suspects behind which no message was accepted. Each round of an outage tries them all; `most` needs a target that works. */
const reach = { first: 4, inOutage: 64, most: 1024 }
/** For this time, no message overtakes one of its own topic, unless bad messages are to be expected. */
const topicOrderMs = 5000
/** So long after a bad message, the next failing one is probably bad too. */
const expectsBadMs = 60_000
/** A round begins no further attempts after this time. */
const roundMs = 2000
/** Bounds `OutputProgress.rejected`, which is stored with each message. */
const maxDoneAhead = 512
/** Offsets that are searched in one step. */
const searchSpan = 16_384
/** The share of failures by chance is that among about so many requests. */
const recentRequests = 200

/** A long run of bad messages mostly has one of these in common, so a good message is searched among the others. */
const traits: readonly ((record: OutputRecord) => string)[] = [
  ({ message }) => message.topic.shown,
  ({ message }) => message.origin.client,
  ({ message }) => message.origin.user,
]

/** One request: the first messages in the offsets [from, to) that are to be sent. */
export interface MessageProbe {
  /** `again`: a suspect. `next`: the message after those that were tried. `far`: a later one, which does not become a suspect. */
  readonly type: 'again' | 'next' | 'far'
  readonly from: number
  readonly to: number
  /** The index in `traits` of the search that it advances. Undefined: all. */
  readonly trait?: number
  readonly leavesOut?: (record: OutputRecord) => boolean
  /** The offsets are those of the following source. */
  readonly source?: OutputSource
}

export type ProbeStep =
  | MessageProbe
  /** Nothing is due before this time. With `failure`, the round has ended without a result, and the back-off begins. */
  | { readonly type: 'wait'; readonly ms: number; readonly failure?: Retry | Blocked }

class SuspectMessage extends Suspect {
  readonly offset: number
  readonly topic: string
  readonly traits: readonly string[]
  failure: Retry | Blocked
  /** The round of its last failure. */
  round = -1
  /** It is tried again at `dueMs`. Otherwise it waits for an accepted message or the next round. */
  isRepeated = false
  dueMs = 0
  /** Failures that an outage or chance has explained. They are not in `failures`. */
  explainedFailures = 0

  constructor(offset: number, record: OutputRecord | undefined, failure: Retry | Blocked) {
    super()
    this.offset = offset
    this.topic = record?.message.topic.shown ?? ''
    this.traits = traits.map((trait) => (record ? trait(record) : ''))
    this.failure = failure
  }

  override forget(): void {
    this.explainedFailures += this.failures
    super.forget()
    this.round = -1
    this.isRepeated = false
    this.dueMs = 0
  }
}

const unprobed = { probes: 0, farFailures: 0, followingProbes: 0, searchEndMs: Infinity }

/** Decides which message is tried next while the first one fails. It keeps nothing across a restart. */
export class Probes {
  readonly #clock: Clock
  readonly #source: OutputSource
  /** In the order of their offsets. */
  #suspects: SuspectMessage[] = []
  /** The sink can try messages without storing them, so none overtakes another. */
  #isDry = false
  /** All messages before it were tried. */
  #next = 0
  /** Where the search for a good message goes on, for each of the `traits`. */
  #far = traits.map(() => 0)
  /** Where the search goes on in the following source. */
  #following = 0
  /** The trait in which the last accepted message differs from many suspects, or -1. Such messages do not wait for the verdicts. */
  #goodTrait = -1
  #reach = reach.first
  #round = { number: 0, startMs: 0, ...unprobed }
  /** Rounds in a row in which nothing was accepted, and those of them that have tried later messages. */
  #fruitless = { rounds: 0, probing: 0 }
  /** Rounds that try only the first message. */
  #plainRounds = 0
  /** The suspect that begins this round in place of the first. */
  #leader: SuspectMessage | undefined = undefined
  #needsTwoAccepted = false
  #openedMs = 0
  #hasTrustedHint = false
  /** During the back-off. A message from `end` on ends it at `untilMs`, because the target may accept it. */
  #pause: { readonly end: number; readonly untilMs: number; readonly endsRound: boolean } | undefined = undefined
  /** Requests for messages that were accepted in the end. */
  #recent = { failed: 0, accepted: 0 }
  /** When the last failing message was found bad. */
  #badMs = -Infinity

  constructor(clock: Clock, source: OutputSource) {
    this.#clock = clock
    this.#source = source
  }

  /** The offset of the first suspect. Undefined: there is none, and messages are sent in order. */
  get first(): number | undefined {
    // Retention may have removed it.
    while (this.#suspects.length > 0 && this.#suspects[0]!.offset < this.#source.progress.offset) this.#suspects.shift()
    return this.#suspects[0]?.offset
  }

  /** How often a request is repeated unchanged. A short outage or a limit of the rate should not change the order. */
  get patience(): number {
    const { failed, accepted } = this.#recent
    return this.#expectsBad ? 1 : 2 + Math.floor((8 * failed) / (failed + accepted + 8))
  }

  /** Whether `step` may be called during the back-off. */
  get isUrgent(): boolean {
    const pause = this.#pause
    if (this.first === undefined) return false
    return pause === undefined || (this.#source.end > pause.end && this.#clock.now() >= pause.untilMs)
  }

  /** Forgets the suspects. */
  clear(): void {
    this.#suspects = []
  }

  /** The first message has failed so often alone that it becomes a suspect. */
  open(offset: number, failure: Retry | Blocked, failures: number, isDry: boolean): void {
    this.#isDry = isDry
    if (!this.#expectsBad) this.#reach = reach.first
    this.#next = offset + 1
    this.#far.fill(offset + 1)
    this.#following = 0
    if (!this.#expectsBad) this.#goodTrait = -1
    this.#fruitless = { rounds: 0, probing: 0 }
    this.#plainRounds = 0
    this.#needsTwoAccepted = false
    this.#openedMs = this.#clock.now()
    this.#pause = this.#leader = undefined
    this.#beginRound()
    Object.assign(this.#add(offset, failure), { failures, round: this.#round.number })
  }

  /** Only while there is a suspect. */
  step(): ProbeStep {
    const nowMs = this.#clock.now()
    if (this.#pause?.endsRound === true) this.#beginRound()
    this.#pause = undefined
    const suspect = this.#leader ?? this.#dueSuspect(nowMs)
    // An accepted message may only show that an outage has ended, so the first suspect is tried once before others overtake it.
    const mayPass = this.#goodTrait >= 0 && (suspect !== this.#suspects[0] || suspect!.othersAccepted > 0)
    const good = mayPass && this.#source.progress.rejected.length < maxDoneAhead && this.#search(this.#goodTrait)
    if (good) return good
    if (suspect !== undefined) return { type: 'again', from: suspect.offset, to: suspect.offset + 1 }
    const probe = this.#probe(nowMs) ?? this.#followingProbe(nowMs)
    if (probe !== undefined) return probe
    const dueMs = Math.min(...this.#suspects.filter((one) => one.isRepeated).map((one) => one.dueMs))
    return dueMs === Infinity ? this.#endRound(nowMs) : { type: 'wait', ms: dueMs - nowMs }
  }

  /** The probe has no message to send before `end`. */
  empty(probe: MessageProbe, end: number): void {
    if (probe.source !== undefined) this.probedFollowing(end, false)
    else if (probe.type === 'again') this.remove(probe.from)
    else this.#advance(probe, end)
  }

  /** The message has become a dead letter, or is no longer to be sent. */
  remove(offset: number): void {
    this.#suspects = this.#suspects.filter((one) => one.offset !== offset)
    this.#leader = undefined
  }

  /** A request was accepted after so many failures. */
  passed(failures: number): void {
    const recent = this.#recent
    const scale = Math.min(1, recentRequests / (recent.failed + recent.accepted || 1))
    // A long outage is one event.
    this.#recent = { failed: recent.failed * scale + Math.min(failures, 4), accepted: recent.accepted * scale + 1 }
    if (failures > 0) this.#badMs = -Infinity
  }

  accepted(probe: MessageProbe, offset: number): void {
    const suspect = this.#suspects.find((one) => one.offset === offset)
    this.passed(suspect ? suspect.failures + suspect.explainedFailures : 0)
    const isLeader = suspect !== undefined && suspect === this.#leader
    this.#needsTwoAccepted ||= isLeader
    this.remove(offset)
    for (const one of this.#suspects) {
      // The accepted messages have misled, as under a limit of the rate. Or an outage has ended, and the next failure may be that of a new one.
      const isVoid = (suspect?.repeats ?? 0) > 0 || (one.offset > offset && one.othersAccepted < 2)
      if (isVoid) one.forget()
      // A message that has failed itself proves little about others.
      else if (one.offset < offset && (suspect === undefined || isLeader || one.othersAccepted === 0))
        one.otherAccepted()
    }
    if (suspect !== undefined) this.#reach = reach.first
    else if (probe.type === 'far') this.#reach = Math.min(reach.most, this.#reach * 4)
    const isRun = this.#goodTrait >= 0 || this.#suspects.length > reach.first
    const record = suspect === undefined && isRun && this.#source.read(offset, true)
    this.#goodTrait = traits.findLastIndex((trait, at) => record && !this.#failing(at).has(trait(record)))
    // A dry run can be repeated as the second accepted message.
    if (!this.#isDry) this.#advance(probe, offset + 1)
    this.#progressed()
  }

  /** The result of a probe of the following source, whose last message is before `end`. */
  probedFollowing(end: number, isAccepted: boolean): void {
    if (!isAccepted || !this.#isDry) this.#following = end
    if (!isAccepted) return
    this.passed(0)
    for (const one of this.#suspects) one.otherAccepted()
    this.#progressed()
  }

  #progressed(): void {
    this.#fruitless = { rounds: 0, probing: 0 }
    this.#plainRounds = 0
    this.#round = { ...this.#round, startMs: this.#clock.now(), ...unprobed }
  }

  /**
   * @param end after the last message of the request
   * @returns true if the message is bad
   */
  failed(probe: MessageProbe, offset: number, end: number, failure: Retry | Blocked, elapsedMs: number): boolean {
    const nowMs = this.#clock.now()
    this.#leader = undefined
    this.#advance(probe, end)
    if (probe.type !== 'again') this.#round.probes++
    if (probe.type === 'far') {
      this.#round.farFailures++
      if (probe.trait === this.#goodTrait) this.#goodTrait = -1
      return false
    }
    const suspect = this.#suspects.find((one) => one.offset === offset) ?? this.#add(offset, failure)
    const { failed, accepted } = this.#recent
    const proof = withChanceFailures(proofs.failedRequest, (failed + 1) / (failed + accepted + 2))
    const verdict = suspect.failed(proof, nowMs, () => !this.#hasTriedAll())
    suspect.failure = failure
    suspect.round = this.#round.number
    if (suspect.othersAccepted === 0) return this.#trustsHint(suspect, nowMs)
    // Slow failures leave the other messages half of the time.
    suspect.dueMs = nowMs + Math.max(elapsedMs, backOff(repeatDelayMs.first, repeatDelayMs.most, suspect.repeats - 1))
    suspect.isRepeated = verdict === 'repeat'
    if (verdict !== 'bad') return false
    this.#badMs = nowMs
    return true
  }

  /** A failure that no message has caused. The same step follows after the back-off, unless it was that of the first suspect. */
  interrupted(offset: number | undefined): void {
    this.#pause = { end: Infinity, untilMs: 0, endsRound: offset === undefined || offset === this.first }
    this.#round.probes = 0
  }

  get #expectsBad(): boolean {
    return this.#clock.now() < this.#badMs + expectsBadMs
  }

  #add(offset: number, failure: Retry | Blocked): SuspectMessage {
    const suspect = new SuspectMessage(offset, this.#source.read(offset, true), failure)
    this.#suspects.splice(this.#suspects.findLastIndex((one) => one.offset < offset) + 1, 0, suspect)
    return suspect
  }

  #advance({ type, trait }: MessageProbe, end: number): void {
    if (type === 'next') this.#next = end
    if (type !== 'again') this.#far = this.#far.map((far, at) => (at === (trait ?? at) ? Math.max(far, end) : far))
  }

  /** The only message has no other message to compare with. If the next one fails too, the target refuses all. */
  #trustsHint({ offset, failure }: SuspectMessage, nowMs: number): boolean {
    const isOnly = offset + 1 >= this.#source.end
    if (failure.isLikelyBad !== true || !isOnly || this.#hasTrustedHint || nowMs < this.#openedMs + hintMs) return false
    return (this.#hasTrustedHint = true)
  }

  /** One accepted message must do if no other can be tried, and no later message suggests a new outage. */
  #hasTriedAll(): boolean {
    return (
      !this.#needsTwoAccepted && this.#next >= this.#source.end && this.#suspects.every((one) => one.othersAccepted > 0)
    )
  }

  #dueSuspect(nowMs: number): SuspectMessage | undefined {
    const { number, startMs } = this.#round
    const isShort = this.#plainRounds > 0 || nowMs > startMs + roundMs
    return this.#suspects.find((one, at) => {
      if (one.isOtherAccepted && one.othersAccepted === 0) return true
      if (one.isOtherAccepted || one.isRepeated) return one.dueMs <= nowMs
      return one.round < number && (at === 0 || !isShort)
    })
  }

  /** A previous source gets no more messages, so its last suspects would wait for an accepted message for ever. */
  #followingProbe(nowMs: number): MessageProbe | undefined {
    const { othersAccepted, isOtherAccepted } = this.#suspects[0]!
    const keepsOrder = !this.#isDry && nowMs < this.#openedMs + topicOrderMs
    if (othersAccepted > 1 || isOtherAccepted || keepsOrder || Math.max(...this.#far) < this.#source.end)
      return undefined
    const following = this.#source.following()
    if (following === undefined || this.#round.followingProbes++ >= reach.first) return undefined
    const { source } = following
    if (this.#following >= source.end && this.#round.followingProbes === 1) this.#following = 0
    const from = Math.max(following.from, this.#following)
    return from < source.end ? { type: 'far', source, from, to: source.end } : undefined
  }

  #probe(nowMs: number): MessageProbe | undefined {
    const { end, progress } = this.#source
    const first = this.#suspects[0]!
    const { startMs, probes } = this.#round
    const isLate = nowMs > startMs + roundMs && probes > 0
    const isNeeded = first.othersAccepted < 2 && !first.isOtherAccepted
    if (this.#plainRounds > 0 || (isLate && (this.#isDry || nowMs < this.#openedMs + topicOrderMs))) return undefined
    if (this.#isDry) return isNeeded && this.#far[0]! < end ? { type: 'far', from: this.#far[0]!, to: end } : undefined
    if (this.#next >= end || (!isNeeded && progress.rejected.length >= maxDoneAhead)) return undefined
    // With slow answers, the suspects would take many rounds to fill the reach.
    if (isLate) return this.#traitProbe(nowMs)
    const unproved = this.#suspects.reduce((sum, one) => sum + Number(one.othersAccepted === 0), 0)
    if (unproved < this.#reach && this.#suspects.length < reach.most) return this.#nextProbe(nowMs)
    return this.#reach < reach.inOutage ? undefined : (this.#traitProbe(nowMs) ?? this.#newestProbe())
  }

  /** A round has one failing request for each trait, and one for the newest message. It may end earlier, so the traits take turns. */
  #traitProbe(nowMs: number): MessageProbe | undefined {
    const round = this.#round
    round.searchEndMs = Math.min(round.searchEndMs, nowMs + roundMs / 2)
    for (; round.farFailures < traits.length && nowMs < round.searchEndMs; round.farFailures++) {
      const probe = this.#search((this.#fruitless.probing + round.farFailures) % traits.length)
      if (probe !== undefined) return probe
    }
    return undefined
  }

  #search(trait: number): MessageProbe | undefined {
    const { end } = this.#source
    const from = this.#far[trait]!
    if (from >= end) return undefined
    const failing = this.#failing(trait)
    const leavesOut = (record: OutputRecord): boolean => failing.has(traits[trait]!(record))
    return { type: 'far', from, to: Math.min(end, from + searchSpan), trait, leavesOut }
  }

  #failing(trait: number): Set<string> {
    return new Set(this.#suspects.map((suspect) => suspect.traits[trait]!))
  }

  #newestProbe(): MessageProbe | undefined {
    const { end } = this.#source
    const round = this.#round
    if (round.farFailures > traits.length) return undefined
    round.farFailures = traits.length + 1
    const isSlow = this.#suspects[0]!.failure.symptom === 'late'
    return isSlow ? undefined : { type: 'far', from: end - 1, to: end, trait: traits.length }
  }

  #nextProbe(nowMs: number): MessageProbe | undefined {
    const from = this.#next
    const mayOvertake =
      this.#expectsBad || nowMs >= this.#openedMs + topicOrderMs || this.#suspects[0]!.othersAccepted > 0
    const record = mayOvertake ? undefined : this.#source.read(from, true)
    if (record === undefined) return { type: 'next', from, to: this.#source.end }
    const isHeld = this.#suspects.some(({ topic }) => topic === record.message.topic.shown)
    return isHeld ? undefined : { type: 'next', from, to: record.offset + 1 }
  }

  #beginRound(): void {
    this.#round = { number: this.#round.number + 1, startMs: this.#clock.now(), ...unprobed }
    // What has failed during an outage may be accepted now.
    this.#far = this.#far.map((far) => (far >= this.#source.end ? this.#next : far))
  }

  #endRound(nowMs: number): ProbeStep {
    const { end } = this.#source
    const { startMs, probes } = this.#round
    const fruitless = this.#fruitless
    const hasTriedAll = this.#far[Math.max(0, this.#goodTrait)]! >= end
    // While requests hang, an outage ends during one of them. That should mostly be the first message.
    const isSlow = !this.#isDry && probes > 0 && nowMs > startMs + roundMs
    this.#plainRounds = isSlow ? 2 : Math.max(0, this.#plainRounds - 1)
    this.#reach = Math.min(reach.inOutage, this.#reach * 4)
    if (probes > 0) fruitless.probing++
    if (++fruitless.rounds >= 8 && fruitless.rounds % 4 === 0) this.#leader = this.#otherLeader()
    const ms = 100 * Math.max(fruitless.probing, this.#suspects.length)
    this.#pause = { end: hasTriedAll ? end : Infinity, untilMs: nowMs + ms, endsRound: true }
    return { type: 'wait', ms, failure: this.#suspects[0]!.failure }
  }

  /** A message that crashes the target makes those right after it fail too. The first of another topic keeps the order of each. */
  #otherLeader(): SuspectMessage | undefined {
    const firsts = this.#suspects.filter((one) => one === this.#suspects.find(({ topic }) => topic === one.topic))
    return firsts[1 + ((this.#fruitless.rounds / 4) % (firsts.length - 1))]
  }
}
