import { api, type ApiCall } from '../api/index.ts'
import type { StoredDefinition, StoredOutput, StoredOutputState } from '../api/stored-outputs.ts'
import type { Broker } from '../../broker/broker.ts'
import { bufferAddress } from '../../destinations/address.ts'
import type { OutputBufferDefinition } from '../../destinations/definition.ts'
import type { OutputControl } from '../../outputs/control.ts'
import { comparableTarget, type OutputDefinition } from '../../outputs/definition.ts'
import { fingerprint } from '../../base/platform/fingerprint.ts'
import { rankedNodes } from '../../base/util/hash.ts'
import { serial } from '../../base/util/steps.ts'
import { refuseStalled, untilStored } from '../full-disk.ts'
import { AdminProblem, malformed, missing, notPossible } from '../http/problem.ts'
import type { OutputStore } from './store.ts'

/** Each has a connection, and PostgreSQL accepts 100 by default. */
const maxOutputs = 64
const pollMs = 50
const patienceMs = 10_000

type NodeStates = readonly (StoredOutputState & { readonly node: string })[]

interface OutputChange {
  readonly name: string
  readonly definition: StoredDefinition
  readonly dryRun: boolean
}

/**
 * Creates, changes and removes stored outputs. One node decides for each name, and only while it reaches all others. So no change
 * replaces one that it has not seen.
 *
 *   all nodes agree ─▶ a new output gets its buffer ─▶ the row is written ─▶ all nodes route by it ─▶ answer
 *
 * The buffer comes first, because a node refuses the messages of an output that has none.
 */
export class StoredOutputChanges {
  readonly #broker: Broker
  readonly #store: OutputStore
  readonly #outputs: OutputControl
  readonly #node: string
  readonly #inTurn = serial()

  constructor(broker: Broker, store: OutputStore, outputs: OutputControl, node: string) {
    this.#broker = broker
    this.#store = store
    this.#outputs = outputs
    this.#node = node
  }

  /** It is also the node that creates the buffer. */
  deciderOf(name: string): string {
    return rankedNodes([this.#node, ...this.#otherNodes()], bufferAddress(name))[0]!
  }

  /** @throws AdminProblem unless all of them are reachable, and their buffers are known here */
  #otherNodes(): string[] {
    const members = this.#store.members()
    const absent = members.find(({ isReachable, hasFeature }) => !isReachable || !hasFeature)
    if (absent) throw unreachable(absent.node)
    return members.map(({ node }) => node)
  }

  show(name: string): StoredOutput {
    const output = this.#store.get(name)
    if (output) return output
    throw this.#store.isInFile(name) ? readOnly(name, this.#node) : missing('output', name)
  }

  create(change: OutputChange & { readonly resume: boolean }, call: ApiCall): Promise<StoredOutput> {
    const { name, definition } = change
    return this.#inTurn(async () => {
      const { output, states } = await this.#check(change, call)
      if (this.#store.get(name)) throw new AdminProblem(409, 'exists', `the output ${name} already exists`)
      if (unsentIn(states) > 0 && !change.resume) {
        const advice = 'send them with the resume option, or delete them with godwit outputs rm --delete-messages'
        throw new AdminProblem(409, 'unsent', `a removed output ${name} still has unsent messages: ${advice}`)
      }
      this.#checkSpace()
      if (change.dryRun)
        return { name, kind: output.kind, definition, revision: '', ...this.#store.warningsOf(definition) }
      await this.#store.withBuffer(output, async () => {
        const { directory } = this.#broker.destinations
        if (!(await this.#until(() => directory.takesMessages(bufferAddress(name)))))
          throw notPossible(`the cluster has not created the buffer of ${name}: try again`)
        await this.#untilKnown()
        this.#checkSpace()
        this.#store.set(output, definition)
      })
      await this.#confirmed(name, call)
      return this.show(name)
    })
  }

  update(change: OutputChange & { readonly revision?: string | undefined }, call: ApiCall): Promise<StoredOutput> {
    const { name, definition } = change
    return this.#inTurn(async () => {
      const { output } = await this.#check(change, call)
      const { revision, definition: former } = this.show(name)
      if ((change.revision ?? revision) !== revision)
        throw new AdminProblem(409, 'changed', `the output ${name} has changed since it was read`)
      const warnings = [...(this.#store.warningsOf(definition).warnings ?? []), ...this.#leftSession(former, output)]
      const notes = warnings.length === 0 ? {} : { warnings }
      if (change.dryRun) return { name, kind: output.kind, definition, revision, ...notes }
      this.#store.set(output, definition)
      await this.#confirmed(name, call)
      return { ...this.show(name), ...notes }
    })
  }

  /** The session is not ended, because both addresses may lead to one broker. */
  #leftSession({ connector }: StoredDefinition, { to }: OutputDefinition): string[] {
    const former = this.#store.connectors.find(({ name }) => name === connector)
    if (former?.kind !== 'bridge' || former.to === to) return []
    return [
      `definition.connector: its session remains on ${former.to}; if that is another broker, remove the session there`,
    ]
  }

  remove(name: string, call: ApiCall): Promise<{ unsent: number; warning?: string }> {
    return this.#inTurn(async () => {
      await this.#begin(name, undefined, call)
      const { definition } = this.show(name)
      await call(api.storedOutputs.nodes, { name, after: 'forwarded' })
      this.#store.delete(name)
      const states = await this.#confirmed(name, call)
      if (states.some(({ isInFile }) => isInFile)) return { unsent: 0 }
      // It is not valid if another bridge has the connector, and may have the same session.
      const output = this.#store.compile(name, definition)
      const release = typeof output === 'string' ? undefined : output.release
      const warning = await release?.(this.#outputs.stateOf(name), this.#broker.parts.clock)
      return { unsent: unsentIn(states), ...(warning !== undefined && { warning }) }
    })
  }

  /** An empty buffer is deleted with its output, although acknowledged messages may be on their way to it. */
  async untilForwarded(name: string): Promise<void> {
    const output = this.#outputs.hosted.get(name)
    if (output === undefined || output.stats().isFull) return
    let isForwarded = false
    this.#store.whenForwarded(() => (isForwarded = true))
    if (!(await this.#until(() => isForwarded)))
      throw notPossible(`other nodes still have messages for ${name}: try again`)
  }

  /** Of this node. */
  async stateOf(name: string, connector: string | undefined): Promise<StoredOutputState> {
    const store = this.#store
    const revision = store.get(name)?.revision
    await store.applied()
    const isSettled = this.#isSettled(name)
    await this.#untilKnown()
    const to = connector === undefined ? undefined : store.comparedTargetOf(connector)
    return {
      revision,
      isSettled,
      isInFile: store.isInFile(name),
      unsent: this.#outputs.hosted.get(name)?.stats().lagMessages,
      lineage: this.#broker.destinations.hosted.get(bufferAddress(name))?.state.lineage,
      connector: to && fingerprint(comparableTarget(to)),
    }
  }

  /** A removed output is settled when its buffer is deleted, or takes no messages and has some to keep. */
  #isSettled(name: string): boolean {
    const { hosted, directory, moves } = this.#broker.destinations
    const address = bufferAddress(name)
    if (this.#outputs.configured.has(name)) return directory.takesMessages(address)
    const buffer = hosted.get(address)?.state.definition as OutputBufferDefinition | undefined
    if (moves.has(address)) return false
    return !buffer || (buffer.filters.length === 0 && this.#outputs.hosted.get(name)?.stats().lagMessages !== 0)
  }

  async #check(
    { name, definition }: OutputChange,
    call: ApiCall,
  ): Promise<{ output: OutputDefinition; states: NodeStates }> {
    const { connector } = definition
    const states = await this.#begin(name, connector, call)
    const inFile = states.find(({ isInFile }) => isInFile)
    if (inFile) throw readOnly(name, inFile.node)
    const first = states.find((one) => one.connector !== undefined)
    const other = first && states.find((one) => one.connector !== first.connector)
    if (other) {
      const fault = other.connector === undefined ? 'is missing on node' : `differs between nodes ${first.node} and`
      throw notPossible(`the connector ${connector} ${fault} ${other.node}: correct the configuration, and reload`)
    }
    const output = this.#store.compile(name, definition)
    if (typeof output === 'string') throw malformed(output)
    const mistake = this.#store.filterProblemOf(definition)
    if (mistake !== undefined) throw malformed(mistake)
    const loop = this.#store.loopProblemOf(output)
    if (loop !== undefined) throw malformed(`definition: ${loop}`)
    const refusal = output.tenant && this.#broker.parts.tenants.refusal(output.tenant)
    if (refusal) throw malformed(`definition.tenant: ${refusal}`)
    const left = this.#store.get(name) ? [] : states.flatMap(({ lineage }) => lineage ?? [])
    return { output: { ...output, lineage: left.sort()[0] ?? this.#store.lineageOf(name) }, states }
  }

  #checkSpace(): void {
    if (this.#store.names.length >= maxOutputs) throw notPossible(`there can be at most ${maxOutputs} stored outputs`)
  }

  async #begin(name: string, connector: string | undefined, call: ApiCall): Promise<NodeStates> {
    const decider = this.deciderOf(name)
    if (decider !== this.#node)
      throw notPossible(`node ${decider} handles changes to this output: try again without specifying a node`)
    refuseStalled(this.#broker.parts.store)
    // An output whose buffer is missing can still be changed or removed.
    return this.#agreed(name, connector, this.#store.get(name) === undefined, call)
  }

  #confirmed(name: string, call: ApiCall): Promise<NodeStates> {
    return this.#agreed(name, undefined, true, call).catch((error: unknown) => {
      if (!(error instanceof AdminProblem)) throw error
      throw new AdminProblem(
        504,
        'unconfirmed',
        `the change was made, but may not apply everywhere yet: ${error.message}`,
      )
    })
  }

  /** Waits until all nodes have the same revision. */
  async #agreed(name: string, connector: string | undefined, mustSettle: boolean, call: ApiCall): Promise<NodeStates> {
    let states: NodeStates = []
    const behind = (): string | undefined => {
      const waits = mustSettle && !states.some(({ isInFile }) => isInFile)
      return states.find((one) => one.revision !== this.#store.get(name)?.revision || (waits && !one.isSettled))?.node
    }
    const isAgreed = await this.#until(async () => {
      states = (await call(api.storedOutputs.nodes, { name, connector })).nodes
      const silent = this.#otherNodes().find((node) => !states.some((one) => one.node === node))
      if (silent !== undefined) throw unreachable(silent)
      return behind() === undefined
    })
    if (!isAgreed) throw notPossible(`node ${behind()} is still applying a change of the output ${name}`)
    return states
  }

  /** The state of this node is on disk, and the other nodes know its buffers and their filters. */
  async #untilKnown(): Promise<void> {
    const { parts, destinations } = this.#broker
    await untilStored(parts, (done) => destinations.whenEffective(undefined, done))
    if (!(await this.#store.known())) throw notPossible(`another node is not responding to node ${this.#node}`)
  }

  /** False: the time is over. */
  async #until(isMet: () => boolean | Promise<boolean>): Promise<boolean> {
    const { clock } = this.#broker.parts
    const endMs = clock.now() + patienceMs
    while (!(await isMet())) {
      if (clock.now() >= endMs) return false
      let stop: () => void
      await new Promise<void>((resolve) => (stop = clock.every(pollMs, resolve))).finally(() => stop())
    }
    return true
  }
}

function unsentIn(states: NodeStates): number {
  return states.reduce((sum, { unsent = 0 }) => sum + unsent, 0)
}

function unreachable(node: string): AdminProblem {
  return notPossible(
    `node ${node} is unreachable, and changing an output requires all nodes: see godwit cluster status`,
  )
}

function readOnly(name: string, node: string): AdminProblem {
  const place = node === 'alone' ? '' : ` of node ${node}`
  return new AdminProblem(
    409,
    'read-only',
    `the output ${name} is defined in the configuration${place}: change it there`,
  )
}
