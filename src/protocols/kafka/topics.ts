import { setNested } from '../../base/util/nested-map.ts'
import type { Client } from '../../clients/connections/client.ts'
import {
  baseAddress,
  isDestinationName,
  partitionAddress,
  shownAddress,
  topicPrefixOf,
} from '../../destinations/address.ts'
import type { StreamDefinition } from '../../destinations/definition.ts'
import type { Destinations } from '../../destinations/destinations.ts'
import { mix } from '../../base/util/hash.ts'

type InTenant = Pick<Client, 'topicPrefix'>

const streamPrefix = '$stream/'
/** So many digits of an id depend only on the name. */
const nameDigits = 24

/** Finds the streams behind the topics of Kafka clients. It checks no permissions. `base` is the address of partition 0. */
export class KafkaTopics {
  readonly #destinations: Destinations
  /** Names by tenant and the beginning of their id. */
  readonly #names = new Map<string | undefined, Map<string, string>>()
  /** The partitions that a node has, by their base. */
  readonly #partitions = new Map<string, Map<string, true>>()

  constructor(destinations: Destinations) {
    this.#destinations = destinations
    for (const address of destinations.directory.addresses()) this.#index(address)
    destinations.directory.onChange((address) => this.#index(address))
  }

  /** Undefined: no stream can have this name. */
  baseOf({ topicPrefix }: InTenant, name: string): string | undefined {
    if (/[@:~]/.test(name) || !isDestinationName(name)) return undefined
    return streamPrefix + name + (topicPrefix ? `@${topicPrefix.tenant}` : '')
  }

  /** The addresses of the partitions. Empty: there is no such stream. */
  partitionsOf(base: string): readonly string[] {
    if (!this.#exists(base)) return []
    const addresses = this.#destinations.partitions.addressesOf(base)
    // The layout may not have come yet. With too few partitions, producers would send keys to the wrong ones.
    while (this.#exists(partitionAddress(base, addresses.length)))
      addresses.push(partitionAddress(base, addresses.length))
    return addresses
  }

  /** Undefined: there is no such topic or partition. */
  addressOf(client: InTenant, name: string, partition: number): string | undefined {
    const base = this.baseOf(client, name)
    if (base === undefined || partition < 0 || !this.#exists(base)) return undefined
    const address = partitionAddress(base, partition)
    return partition < this.#destinations.partitions.countOf(base) || this.#exists(address) ? address : undefined
  }

  /** The node that hosts a partition, reachable or not. */
  leaderOf(address: string): string | undefined {
    return this.#destinations.directory.nodesOf(address)[0]
  }

  /** The topics of a client's tenant, by the beginning of their ids. */
  namesOf({ topicPrefix }: InTenant): ReadonlyMap<string, string> {
    return this.#names.get(topicPrefix?.tenant) ?? new Map()
  }

  nameOfId(client: InTenant, id: string): string | undefined {
    const name = this.namesOf(client).get(id.slice(0, nameDigits))
    return name !== undefined && this.idOf(client, name) === id ? name : undefined
  }

  idOf(client: InTenant, name: string): string {
    const definition = this.#destinations.partitions.definitionOf(this.baseOf(client, name) ?? '')
    return topicIdOf(name, (definition as StreamDefinition | undefined)?.incarnation)
  }

  #exists(base: string): boolean {
    return this.#destinations.configured.has(base) || this.leaderOf(base) !== undefined
  }

  /** A topic is listed while a node has one of its partitions. */
  #index(address: string): void {
    // Kafka's clients cannot use the escaped names that AMQP's clients can give.
    if (!address.startsWith(streamPrefix) || address.includes('~')) return
    const base = baseAddress(address)
    const wasListed = this.#partitions.has(base)
    setNested(this.#partitions, base, address, this.leaderOf(address) !== undefined || undefined)
    const isListed = this.#partitions.has(base)
    if (isListed === wasListed) return
    const tenant = topicPrefixOf(base)?.tenant
    const name = shownAddress(base).slice(streamPrefix.length)
    setNested(this.#names, tenant, topicIdOf(name).slice(0, nameDigits), isListed ? name : undefined)
  }
}

/** A hash of the name, so that all nodes agree on it. */
export function topicIdOf(name: string, incarnation = 0): string {
  const words = Uint32Array.of(1, 2, 3, 4)
  for (const byte of Buffer.from(`${name}\0\0`))
    for (let at = 0; at < 4; at++) words[at] = mix((words[at]! + words[(at + 3) % 4]!) ^ byte)
  words[3]! ^= incarnation
  return Array.from(words, (word) => word.toString(16).padStart(8, '0')).join('')
}
