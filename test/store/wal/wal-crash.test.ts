// @run slow
import { describe, expect } from 'vitest'
import { SimulationRandom } from '../../sim/random.ts'
import { SimDisk } from '../../sim/disk.ts'
import { TestLog, filler, type TestRecord, told, EventQueue } from './log-folder.ts'
import { searchSeeds } from '../../support/search.ts'

// Kills the process of a log, or cuts the power, at random times, and opens it with other segment sizes. Durable records must survive,
// written records must survive a kill, no unknown record may appear, and a gap between two records must be reported.

describe('a commit log after crashes', () => {
  searchSeeds('has all durable records', [80, 800], (seed) => new CrashSimulation(seed).live())
})

class CrashSimulation {
  readonly #seed: number
  readonly #random: SimulationRandom
  /** All records by their LSN. Records that were lost are replaced when their LSN is used again. */
  readonly #recorded = new Map<number, TestRecord>()
  #turns = new EventQueue()
  #disk: SimDisk
  #durable = 0
  #written = 0
  #died: 'of a kill' | 'of a failed sync' | 'of a power cut' = 'of a kill'
  #from = 0
  #floor = 0

  constructor(seed: number) {
    this.#seed = seed
    this.#random = new SimulationRandom(seed)
    this.#disk = new SimDisk(this.#random.fork(1), this.#turns.later)
  }

  live(): void {
    for (let life = 0; life < 5; life++) {
      const segmentBytes = this.#random.pick([4096, 65_536, 1_048_576])
      const testLog = new TestLog(this.#disk, {
        turns: this.#turns,
        from: this.#from,
        floor: this.#floor,
        segmentBytes,
      })
      this.#checkRecords(testLog, life)
      this.#work(testLog)
      this.#die(testLog, life)
    }
  }

  #work(testLog: TestLog): void {
    const random = this.#random
    const sizes = [
      [30, 100],
      [5, 5000],
      [1, 70_000],
    ] as const
    for (let step = random.below(60); step > 0; step--) {
      if (random.chance(0.5)) this.#turns.run(1 + random.below(4))
      else {
        const next = testLog.log.next
        const record = testLog.append(
          filler(random.below(random.weighted(sizes)), random),
          random.chance(0.5),
          1 + random.below(255),
        )
        expect(record.lsn, this.#name()).toBe(next)
        this.#recorded.set(record.lsn, record)
      }
      // An index that is written now relies on all durable records.
      if (random.chance(0.05)) this.#from = this.#floor = Math.max(this.#from, testLog.log.durable)
    }
  }

  #die({ log, disk }: TestLog, life: number): void {
    this.#durable = log.durable
    this.#written = log.written
    expect(this.#durable, this.#name()).toBeLessThanOrEqual(this.#written)
    this.#turns = new EventQueue()
    const random = this.#random.fork(100 + life)
    this.#died = random.pick(['of a kill', 'of a failed sync', 'of a power cut'])
    if (this.#died === 'of a failed sync') disk.forget()
    this.#disk =
      this.#died === 'of a power cut' ? disk.crash(random, this.#turns.later) : disk.kill(random, this.#turns.later)
  }

  #checkRecords({ replayed, damage, log }: TestLog, life: number): void {
    const name = `${this.#name()} died ${this.#died}, life ${life}`
    const kept = this.#died === 'of a kill' ? this.#written : this.#durable
    const shown = new Map(replayed.map((record) => [record.lsn, record]))
    expect([...shown.keys()], name).toEqual(replayed.map(({ lsn }) => lsn).sort((a, b) => a - b))
    for (const record of replayed) {
      const recorded = this.#recorded.get(record.lsn)
      expect(recorded && told(recorded), name).toBe(told(record))
    }
    const last = replayed.at(-1)?.lsn ?? 0
    for (const lsn of this.#recorded.keys()) {
      if (lsn < this.#from || shown.has(lsn)) continue
      expect(lsn, `${name}: it was promised`).toBeGreaterThanOrEqual(kept)
      const known = damage.some(({ from, to }) => from <= lsn && lsn < to)
      expect(known || lsn > last, `${name}: ${lsn} is missed in silence`).toBe(true)
      this.#recorded.delete(lsn)
    }
    expect(log.next, name).toBeGreaterThan(Math.max(last, this.#floor))
  }

  #name(): string {
    return `seed ${this.#seed}`
  }
}
