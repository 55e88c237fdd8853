import { isPublisherSource } from '../base/message/publisher-source.ts'
import { baseAddress } from './address.ts'

// Dead letters by recipient, on the two levels by which operators ask for them.
//
//   sources   "$stream/log" 5 ─ "$share/billing/$stream/log" 3, "$share/audit/$stream/log" 2
//   clients   "lamp-7" 3      ─ "" 1, "$tenant/north/" 2

interface Tally {
  readonly among: Map<string, Tally>
  readonly name: string
  readonly parent: Tally | undefined
  parts: Map<string, Tally> | undefined
  count: number
}

/** How many dead letters wait for each recipient. No method reads a stored letter. */
export class LetterCounts {
  readonly #sources = new Map<string, Tally>()
  readonly #clients = new Map<string, Tally>()
  readonly #ofLetters = new Map<number, Tally>()

  /** @param client as in `DeadLetter` @param tenantPrefix that of its topic */
  add(seq: number, client: string, isOfSource: boolean, tenantPrefix: string): void {
    const whole = isOfSource ? increase(this.#sources, sourceOfRecipient(client)) : increase(this.#clients, client)
    whole.parts ??= new Map()
    this.#ofLetters.set(seq, increase(whole.parts, isOfSource ? client : tenantPrefix, whole))
  }

  /** A damaged letter has no recipient, so it was not added. */
  delete(seq: number): void {
    for (let tally = this.#ofLetters.get(seq); tally !== undefined; tally = tally.parent)
      if (--tally.count === 0) tally.among.delete(tally.name)
    this.#ofLetters.delete(seq)
  }

  /** The queues, streams and outputs that have letters, by address. */
  bySource(): { source: string; waiting: number }[] {
    const all = Array.from(this.#sources.values(), ({ name, count }) => ({ source: name, waiting: count }))
    return all.filter(({ source }) => !isPublisherSource(source))
  }

  /** @param recipient the address of a queue or output, or `$share/GROUP/ADDRESS` */
  ofSource(recipient: string): number {
    return this.#sources.get(sourceOfRecipient(recipient))?.parts?.get(recipient)?.count ?? 0
  }

  /** @param tenantPrefix undefined: all letters for this client id, as a client without a tenant can get those of tenants */
  ofClient(clientId: string, tenantPrefix: string | undefined): number {
    const whole = this.#clients.get(clientId)
    return (tenantPrefix === undefined ? whole : whole?.parts?.get(tenantPrefix))?.count ?? 0
  }
}

/** The address in the recipient of a letter, without a consumer group or partition. */
export function sourceOfRecipient(recipient: string): string {
  return baseAddress(recipient.replace(/^\$share\/[^/]*\//, ''))
}

function increase(among: Map<string, Tally>, name: string, parent?: Tally): Tally {
  const tally = among.getOrInsertComputed(name, () => ({ among, name, parent, parts: undefined, count: 0 }))
  tally.count++
  return tally
}
