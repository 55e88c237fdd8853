import type { Channel } from '../cluster-port/channel.ts'

/** 0.4.0 takes a node without this key for one of 0.2.0. It would end sessions there, and refuse to reuse the names of deleted users. */
export function announceAccounts(collections: Pick<Channel, 'announce'>): void {
  collections.announce('accounts', 1)
}
