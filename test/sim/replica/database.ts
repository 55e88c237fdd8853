import {
  branchOf,
  type Chunk,
  type Claim,
  type Commit,
  type Copy,
  type Done,
  isLeased,
  type ReplicaDatabase,
} from '../../../src/store/replica/database.ts'
import type { SimulatedClock } from '../clock.ts'
import type { Process } from '../process.ts'
import type { SimulationRandom } from '../random.ts'

interface Row extends Omit<Copy, 'leaseLeftMs' | 'readMs' | 'isClosed' | 'isConnected'> {
  readonly leaseEndMs: number
  readonly published: number
  readonly chunks: readonly (Chunk & { readonly file: string; readonly commit: number })[]
}

const timeoutMs = 1000
const chunksPerCall = 40

/** A database whose calls fail, are slow, lose their reply, or have their effect after they have failed. */
export class SimulatedDatabase {
  /** Rows never change, so a copy of the map is a backup. */
  rows = new Map<string, Row>()
  faultProbability = 0
  /** The speed of the link for commits. */
  bytesPerMs = Infinity
  /** The machines that do not reach it. */
  readonly cut = new Set<string>()
  /** A pooler is in between. */
  isPooled = false
  /** By holder. A cut ends a connection at once, which is the worst case for an early claim. */
  readonly #isConnected = new Map<string, () => boolean>()

  constructor(
    readonly time: SimulatedClock,
    readonly random: SimulationRandom,
  ) {}

  bytesOf(node: string): number {
    return this.rows.get(node)!.chunks.reduce((sum, { bytes }) => sum + bytes.length, 0)
  }

  connect(machine: string, process: Process): ReplicaDatabase {
    const call = <T>(done: Done<T>, apply: () => T) =>
      this.#call(machine, apply, (fault, result) => process.enter(() => done(fault, result)))
    return {
      showsConnection: !this.isPooled,
      list: (done) => call(done, () => [...this.rows.keys()].map((node) => this.#read(node)!)),
      read: (node, done) => call(done, () => this.#read(node)),
      claim: (claim, done) => {
        this.#isConnected.set(claim.holder, () => !this.isPooled && !process.isOver && !this.cut.has(machine))
        call(done, () => this.#claim(claim))
      },
      commit: ({ chunk, ...commit }, done) => {
        const sent = chunk && { ...chunk, bytes: Buffer.from(chunk.bytes) }
        const send = () => call(done, () => this.commit({ ...commit, chunk: sent }))
        const sendMs = (sent?.bytes.length ?? 0) / this.bytesPerMs
        if (sendMs > 0) this.time.after(sendMs, send)
        else send()
      },
      recall: (node, holder, done) => call(done, () => this.#recall(node, holder)),
      chunks: (node, id, after, done) =>
        call(done, () => {
          const { chunks = [], published = 0 } = this.rows.get(node) ?? {}
          return chunks
            .filter(({ file, commit }) => file === id && commit > after && commit <= published)
            .slice(0, chunksPerCall)
        }),
    }
  }

  commit({ node, epoch, holder, commit, leaseMs, isCurrent, chunk, publish }: Commit): boolean {
    let row = this.rows.get(node)
    if (row?.epoch !== epoch || row.holder !== holder) return false
    if (row.commit !== commit - 1) return row.commit === commit
    row = { ...row, commit, isCurrent, leaseEndMs: this.time.now() + leaseMs }
    if (chunk) row = { ...row, chunks: [...row.chunks, { ...chunk, commit }] }
    if (publish) {
      const { changed, removed, synced, history = row.history } = publish
      const kept = row.files.filter(({ id }) => !removed.includes(id) && !changed.some((file) => file.id === id))
      const chunks = row.chunks.filter(({ file }) => !removed.includes(file))
      row = { ...row, chunks, synced, history, published: commit, files: [...kept, ...changed] }
    }
    this.rows.set(node, row)
    return true
  }

  #call<T>(machine: string, apply: () => T, done: Done<T>): void {
    const { time, random } = this
    const fault = random.chance(this.faultProbability) && random.pick(['fails', 'slow', 'no reply', 'late'] as const)
    const fail = (afterMs: number) => void time.after(afterMs, () => done(new Error('no answer')))
    const latencyMs = () => random.between(0.5, fault === 'slow' ? timeoutMs / 2 : 3)
    if (this.cut.has(machine)) return fail(random.between(1, timeoutMs))
    if (fault === 'late') time.after(random.between(0, 3 * timeoutMs), apply)
    if (fault === 'late' || fault === 'fails') return fail(latencyMs())
    time.after(latencyMs(), () => {
      const result = apply()
      if (fault === 'no reply') fail(latencyMs())
      else time.after(latencyMs(), () => done(undefined, result))
    })
  }

  #read(node: string): Copy | undefined {
    const row = this.rows.get(node)
    if (row === undefined) return undefined
    const branch = row.history?.at(-1)
    const isClosed = branch?.id === row.holder && branch.isClosed === true
    const isConnected = this.#isConnected.get(row.holder)?.() ?? false
    return { ...row, isClosed, isConnected, readMs: this.time.wall(), leaseLeftMs: row.leaseEndMs - this.time.now() }
  }

  #recall(node: string, holder: string): void {
    const row = this.rows.get(node)
    const branch = row && branchOf(row, holder)
    if (row?.holder !== holder || branch?.outputs !== 'running') return
    this.rows.set(node, { ...row, history: row.history!.with(-1, { ...branch, outputs: 'recalled' }) })
  }

  #claim({ leaseMs, resumes, finalCommit, ...claim }: Claim): Copy | undefined {
    const nowMs = this.time.now()
    const none = {
      epoch: 0,
      commit: 0,
      published: 0,
      synced: 0,
      leaseEndMs: 0,
      isCurrent: false,
      files: [],
      chunks: [],
    }
    const row = this.rows.get(claim.node) ?? none
    if (row.epoch !== claim.epoch) return undefined
    if (claim.standIn !== undefined && !resumes && (!row.isCurrent || isLeased(this.#read(claim.node)!, finalCommit)))
      return undefined
    const chunks = row.chunks.filter(({ commit }) => commit <= row.published)
    this.rows.set(claim.node, { ...row, ...claim, chunks, epoch: row.epoch + 1, leaseEndMs: nowMs + leaseMs })
    return this.#read(claim.node)
  }
}
