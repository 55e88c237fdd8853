import type { Tasks } from '../../base/util/tasks.ts'
import type { Feed } from './feed.ts'
import type { CheckedTarget } from './protocol-feeds.ts'

/** What `FeedTurns` knows of one feed. */
export class Turn {
  /** It was refused a message, and has not been woken since. */
  isWaiting = false
  /** How many messages it may still send in its turn. */
  credit = 0
  /** The messages that it has sent in turns. The feed with the fewest comes first. */
  served = 0
  /** Orders feeds with the same `served`. */
  lastServed = 0
}

/** After so many rounds, a feed that waits alone needs no more turns. Until then, others can still ask for one. */
const roundsForOne = 2

/**
 * Divides the space of one connection among its feeds, whatever limits it: the prefetch of a channel, the window of a session, or the
 * socket. Otherwise the destination that runs first would take all of it.
 *
 * When there is space again, the feeds that wait are woken one after another. Each may send one message in the first round, two in
 * the second, and so on, so a large space needs few rounds. The rounds end when no feed both waits and has space.
 */
export class FeedTurns {
  /** A feed waits for `wake`. */
  isAwaited = false
  readonly #feeds: ReadonlyMap<string, Feed<CheckedTarget>>
  /** It runs after the destination that was woken before it. */
  readonly #scheduleTurn: () => void
  #round = 0
  /** False: there are no rounds, and each feed may send. */
  #isActive = false
  /** The rest of the round. The last one is next. */
  #due: Feed<CheckedTarget>[] = []
  /** No feed counts as served less than this, so one that was idle cannot make the others wait. */
  #leastServed = 0
  #sent = 0

  constructor(feeds: ReadonlyMap<string, Feed<CheckedTarget>>, tasks: Tasks) {
    this.#feeds = feeds
    this.#scheduleTurn = tasks.create(() => this.#nextTurn())
  }

  /** For a feed that has space. After false, it is woken in its turn. */
  allows(turn: Turn): boolean {
    return !this.#isActive || turn.credit > 0 || this.refuse(turn)
  }

  /** The feed cannot send now. */
  refuse(turn: Turn): false {
    turn.credit = 0
    turn.isWaiting = this.isAwaited = true
    return false
  }

  count(turn: Turn, messages: number): void {
    if (turn.credit <= 0) return
    turn.credit -= messages
    turn.served += messages
    turn.lastServed = ++this.#sent
  }

  /** There may be space at the end of this turn of the event loop. */
  wake(): void {
    if (!this.isAwaited || this.#isActive) return
    if (this.#feeds.size > 1) {
      this.#isActive = true
      this.#round = 0
      return this.#scheduleTurn()
    }
    this.isAwaited = false
    for (const feed of this.#feeds.values()) feed.wake()
  }

  #nextTurn(): void {
    let feed = this.#due.pop()
    while (feed?.target.hasSpace === false) feed = this.#due.pop()
    feed ??= this.#beginRound()
    if (feed === undefined) return
    const { turn } = feed.target
    turn.isWaiting = false
    turn.credit = this.#round
    feed.wake()
    if (this.#isActive) this.#scheduleTurn()
  }

  /** @returns the first feed of the round */
  #beginRound(): Feed<CheckedTarget> | undefined {
    const due = this.#due
    let least = Infinity
    this.isAwaited = false
    for (const feed of this.#feeds.values()) {
      const { target } = feed
      if (!target.turn.isWaiting) continue
      if (target.hasSpace) {
        target.turn.served = Math.max(target.turn.served, this.#leastServed)
        least = Math.min(least, target.turn.served)
        due.push(feed)
      } else this.isAwaited = true
    }
    if (due.length > 0) this.#leastServed = least
    this.#isActive = due.length > (++this.#round > roundsForOne ? 1 : 0)
    return due.sort((a, b) => compareTurns(b.target.turn, a.target.turn)).pop()
  }
}

function compareTurns(a: Turn, b: Turn): number {
  return a.served - b.served || a.lastServed - b.lastServed
}
