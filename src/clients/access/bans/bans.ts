import { isMappedV4, type Network, networkText, parseNetwork } from '../../connections/address.ts'
import type { BanTimes } from '../../../coordination/collections/collections.ts'
import { Spellings } from './spellings.ts'

/** Whom a ban is for: clients that match all its fields. An empty `user` or `tenant` stands for clients that have none. */
export interface BanTarget {
  readonly client?: string | undefined
  readonly user?: string | undefined
  /** As `networkOf` writes it. */
  readonly address?: string | undefined
  readonly tenant?: string | undefined
  /** Of a certificate, as `parseFingerprint` writes it. */
  readonly fingerprint?: string | undefined
}

export interface Ban extends BanTarget, BanTimes {
  readonly reason: string
  /** The broker has added it because of a reconnect loop. */
  readonly automatic?: true | undefined
}

export const banFields = ['client', 'user', 'address', 'tenant', 'fingerprint'] as const
/** Longest client id or user name in a ban. */
export const maxBannedName = 1000

/** There is one ban for each target. */
export function banKey({ client, user, address, tenant, fingerprint }: BanTarget): string {
  const fields = [client, user, address, tenant]
  return JSON.stringify(fingerprint === undefined ? fields : [...fields, fingerprint])
}

/** A ban in a collection. */
export interface StoredBan extends Ban {
  /** Replaces the other fields of the target. */
  readonly target?: BanTarget
}

/** The ban of a fingerprint is stored with its target in `target`, and a client id that no device has. */
export function storedBan(ban: Ban): StoredBan {
  const { client, user, address, tenant, fingerprint, ...terms } = ban
  if (fingerprint === undefined) return ban
  return { ...terms, client: `certificate ${fingerprint}`, target: { client, user, address, tenant, fingerprint } }
}

export function banIn(stored: StoredBan): Ban {
  if (!stored.target) return stored
  const { client: _, target, ...terms } = stored
  return { ...target, ...terms }
}

/**
 * Reads the SHA-256 fingerprint of a certificate in either letter case, with or without colons or spaces, or as the line that
 * OpenSSL prints. @returns 64 hexadecimal digits in lower case @throws Error
 */
export function parseFingerprint(text: string): string {
  const compact = text.toLowerCase().replace(/[\s:-]/g, '')
  const digits = compact.replace(/^(sha1|sha256)?(fingerprint)?=?/, '')
  if (/^[0-9a-f]{64}$/.test(digits)) return digits
  const fault = /^[0-9a-f]{40}$/.test(digits) ? 'is a SHA-1 fingerprint, but must be' : 'must be'
  throw new Error(`${fault} the 64 hexadecimal digits of "openssl x509 -noout -fingerprint -sha256 -in FILE"`)
}

/** The name that an operator may take for a pattern. */
export function fieldWithStar(target: BanTarget): 'client' | 'user' | undefined {
  return (['client', 'user'] as const).find((field) => target[field]?.includes('*'))
}

/** The name that consists only of spaces, which is probably a mistake. */
export function blankField(target: BanTarget): 'client' | 'user' | undefined {
  return (['client', 'user'] as const).find((field) => target[field] && target[field].trim() === '')
}

/** `client lamp-7, tenant north`. */
export function banTargetText({ client, user, address, tenant, fingerprint }: BanTarget): string {
  return Object.entries({ client, user, address, tenant, fingerprint })
    .flatMap(([field, value]) => (value === undefined ? [] : value === '' ? `no ${field}` : `${field} ${value}`))
    .join(', ')
}

export function isActiveBan({ expiresMs = Infinity }: Ban, wallMs: number): boolean {
  return expiresMs > wallMs
}

/** Which fields a ban has. */
interface BanShape {
  readonly example: Ban
  /** The prefix length of its network, counted as in an IPv6 address. */
  readonly bits: number
  count: number
}

/**
 * Finds the ban of a client with one lookup for each shape, however many bans there are.
 *
 *   shapes   client │ user + tenant │ address/24     ─▶ the client's fields of that shape ─▶ key ─▶ ban
 */
export class BanIndex {
  readonly byKey = new Map<string, Ban>()
  /** Bans that the broker has added. */
  automatic = 0
  readonly spellings = new Spellings()
  readonly #shapes = new Map<string, BanShape>()

  /** @param ban undefined: removes it */
  set(key: string, ban: Ban | undefined): void {
    const before = this.byKey.get(key)
    if (before) this.#count(before, -1)
    if (!ban) return void this.byKey.delete(key)
    this.byKey.set(key, ban)
    this.#count(ban, 1)
  }

  /** @param facts what is known about a client; its `address` is a single one. Bans that need another field do not match */
  find(facts: BanTarget, wallMs: number, counts?: (ban: Ban) => boolean): Ban | undefined {
    let network: Network | undefined
    for (const { example, bits } of this.#shapes.values()) {
      if (banFields.some((field) => example[field] !== undefined && facts[field] === undefined)) continue
      const own = (field: keyof BanTarget) => (example[field] === undefined ? undefined : facts[field])
      if (example.address !== undefined && !(network ??= parseNetwork(facts.address!))) continue
      // An IPv6 range such as `::/0` includes the mapped addresses, but is not meant for IPv4 clients.
      if (example.address && bits < 96 && isMappedV4(network!.groups)) continue
      const address = example.address && networkText({ groups: network!.groups, bits })
      const names = { client: own('client'), user: own('user'), tenant: own('tenant') }
      const ban = this.byKey.get(banKey({ ...names, address, fingerprint: own('fingerprint') }))
      if (ban && isActiveBan(ban, wallMs) && counts?.(ban) !== false) return ban
    }
    return undefined
  }

  #count(ban: Ban, change: 1 | -1): void {
    const bits = parseNetwork(ban.address ?? '')?.bits ?? 0
    const name = `${banFields.filter((field) => ban[field] !== undefined).join()} ${bits}`
    const shape = this.#shapes.get(name) ?? { example: ban, bits, count: 0 }
    if (ban.automatic) this.automatic += change
    if (ban.user) this.spellings.count(ban.user, change)
    shape.count += change
    if (shape.count === 0) this.#shapes.delete(name)
    else this.#shapes.set(name, shape)
  }
}
