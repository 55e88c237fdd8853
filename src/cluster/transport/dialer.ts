import type { Net, ByteStream, StreamEvents, Host } from '../../base/host.ts'
import { type LinkFault, LinkFaultError } from '../../base/util/link-fault.ts'
import type { NodeId } from './peers.ts'
import type { LinkLimits } from './links.ts'

/** A node or an address to keep a link to. */
export interface DialTarget {
  /** Undefined for a seed: an address of a node whose name is not known yet. */
  node: NodeId | undefined
  address: string
  /** `connected`: there is a link, or one is being established. */
  state: 'waiting' | 'dialling' | 'connected'
  dueMs: number
  delayMs: number
  /** The start of the last attempt that got no connection. */
  failedMs: number
  /** The last attempt has shown that no node runs at the address. A timeout does not show that. */
  isVacant: boolean
  /** Its failure was logged as a warning. Further ones are logged for debugging only. */
  isReported: boolean
  /** The last attempt has reached a node, and failed for this reason. */
  fault: LinkFault | undefined
}

export interface DialerOwner {
  /** A connection was established. `node` may be another node than the target. */
  opened(target: DialTarget, stream: ByteStream, node: NodeId): StreamEvents
  /** No process listens at the address of the node. */
  refused(node: NodeId): void
  /** The attempt that began at `dialledMs` was refused, or reset: a proxy does that when no process listens behind it. */
  turnedAway(node: NodeId, dialledMs: number): void
}

const turnedAwayCodes = new Set<string | undefined>(['ECONNREFUSED', 'ECONNRESET', 'EPIPE'])
/** The name of a container does not resolve before its start. */
const vacantCodes = new Set([...turnedAwayCodes, 'ENOTFOUND', 'EAI_AGAIN'])

/** Dials nodes without a link until they have one. */
export class Dialer {
  readonly #targets = new Map<NodeId, DialTarget>()
  /** By address. */
  readonly #seeds = new Map<string, DialTarget>()
  readonly #settings: LinkLimits
  readonly #host: Host
  readonly #net: Net
  readonly #owner: DialerOwner

  constructor(settings: LinkLimits, host: Host, net: Net, owner: DialerOwner) {
    this.#settings = settings
    this.#host = host
    this.#net = net
    this.#owner = owner
  }

  /** Adds a node, or changes its address. @param delayMs before the first attempt @param isLinked there is a link already */
  add(node: NodeId, address: string, delayMs: number, isLinked: boolean): void {
    const known = this.#targets.get(node)
    if (known === undefined) {
      const target = this.#createTarget(node, address, delayMs)
      this.#targets.set(node, target)
      if (isLinked) target.state = 'connected'
      else if (delayMs === 0) this.#dial(target)
    } else if (known.address !== address) {
      known.address = address
      known.isReported = false
      known.fault = undefined
      known.delayMs = 0
      known.dueMs = this.#host.clock.now()
    }
  }

  get seeds(): ReadonlyMap<string, Readonly<DialTarget>> {
    return this.#seeds
  }

  addSeed(address: string): void {
    if (this.#seeds.has(address)) return
    const seed = this.#createTarget(undefined, address, 0)
    this.#seeds.set(address, seed)
    this.#dial(seed)
  }

  remove(node: NodeId): void {
    this.#targets.delete(node)
  }

  removeSeed(target: DialTarget): void {
    if (this.#seeds.get(target.address) === target) this.#seeds.delete(target.address)
  }

  /** The name of the node at the address of a seed is known: replaces the seed by the node. */
  identified(target: DialTarget, node: NodeId, address: string): void {
    if (target.node !== undefined) return
    this.removeSeed(target)
    if (this.#targets.has(node)) return
    const identified = this.#createTarget(node, address, 0)
    identified.state = 'connected'
    this.#targets.set(node, identified)
  }

  linked(node: NodeId): void {
    const target = this.#targets.get(node)
    if (target === undefined) return
    target.state = 'connected'
    target.isReported = false
    target.fault = undefined
    target.delayMs = 0
  }

  /** The link has ended or was not established. */
  unlinked(target: DialTarget, isRefused: boolean): void {
    if (target.state === 'waiting') return
    target.state = 'waiting'
    if (isRefused) this.#schedule(target, this.#settings.refusedMs)
    else this.#backOff(target)
  }

  /** Another node answers at the address. The target may return there, or its new address may become known. */
  foundOther(target: DialTarget, found: NodeId): void {
    const { node, address, isReported } = target
    this.#host.log[isReported ? 'debug' : 'warn'](
      { address, wanted: node, found },
      'a different node responds at that address',
    )
    target.isReported = true
    target.fault = undefined
    target.state = 'waiting'
    this.#schedule(target, this.#settings.refusedMs)
  }

  /** Was the target not removed meanwhile? */
  isWanted(target: DialTarget): boolean {
    const { node, address } = target
    return (node === undefined ? this.#seeds.get(address) : this.#targets.get(node)) === target
  }

  target(node: NodeId): DialTarget | undefined {
    return this.#targets.get(node)
  }

  tick(): void {
    const nowMs = this.#host.clock.now()
    for (const target of this.#seeds.values()) if (isDue(target, nowMs)) this.#dial(target)
    for (const target of this.#targets.values()) if (isDue(target, nowMs)) this.#dial(target)
  }

  #createTarget(node: NodeId | undefined, address: string, delayMs: number): DialTarget {
    const dueMs = this.#host.clock.now() + delayMs
    return {
      node,
      address,
      state: 'waiting',
      dueMs,
      delayMs: 0,
      failedMs: -Infinity,
      isVacant: false,
      isReported: false,
      fault: undefined,
    }
  }

  #dial(target: DialTarget): void {
    target.state = 'dialling'
    const { address } = target
    const dialledMs = this.#host.clock.now()
    this.#net.dial(
      address,
      (stream, node) => {
        target.isVacant = false
        return this.#owner.opened(target, stream, node)
      },
      (error) => this.#failed(target, address, dialledMs, error),
    )
  }

  #failed(target: DialTarget, address: string, dialledMs: number, error: Error & { readonly code?: string }): void {
    // The node may have dialled us meanwhile.
    if (target.state !== 'dialling') return
    const { node } = target
    const fault = error instanceof LinkFaultError ? error.fault : undefined
    // A node that was down may return with a fault.
    const isReported = target.isReported && (fault === undefined || fault.reason === target.fault?.reason)
    this.#host.log[isReported ? 'debug' : 'warn'](
      { node, address, err: error.message, ...(fault && { remedy: fault.remedy }) },
      'cannot reach a node; retrying',
    )
    target.isReported = true
    target.fault = fault
    target.state = 'waiting'
    target.failedMs = dialledMs
    target.isVacant = vacantCodes.has(error.code)
    this.#backOff(target)
    if (node === undefined) return
    if (error.code === 'ECONNREFUSED') this.#owner.refused(node)
    if (turnedAwayCodes.has(error.code)) this.#owner.turnedAway(node, dialledMs)
  }

  #backOff(target: DialTarget): void {
    const { dialMinMs, dialMaxMs } = this.#settings
    target.delayMs = Math.min(Math.max(target.delayMs * 2, dialMinMs), dialMaxMs)
    this.#schedule(target, target.delayMs)
  }

  /** Two nodes that lost their link at the same time would dial each other at the same time, so half of the delay is random. */
  #schedule(target: DialTarget, delayMs: number): void {
    target.dueMs = this.#host.clock.now() + delayMs / 2 + this.#host.random.below(Math.ceil(delayMs / 2))
  }
}

function isDue({ state, dueMs }: DialTarget, nowMs: number): boolean {
  return state === 'waiting' && dueMs <= nowMs
}
