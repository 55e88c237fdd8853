// What the nodes exchange about the creation of destinations. See `stream-votes.ts`.
import { json } from '../../coordination/port/wire/fields.ts'
import { array, boolean, number, objectWith, string, type TypeOf } from '../../coordination/port/wire/shapes.ts'
import { voterKey } from '../../coordination/quorum/voters.ts'

export type VoteRequest = TypeOf<typeof requestShape>
const requestShape = objectWith({
  address: string,
  /** The announced value of the claim. */
  claim: number,
  reached: array(string),
  isNamed: boolean,
})

/** The content of the call. The text of its answer is the objection, and a node that agrees sends none. */
export const voteRequest = json(requestShape)

/** What a node announces: that it votes, that it wants to create a destination, or a filter of one that waits for a majority. */
export type CreationFact =
  | { readonly type: 'voter' }
  | { readonly type: 'claim'; readonly address: string }
  | { readonly type: 'pending'; readonly address: string; readonly filter: string }

// Other nodes store the keys, so they cannot change: `voter`, `ADDRESS` and `ADDRESS FILTER`. An address has no space.

export function keyOfFact(fact: CreationFact): string {
  if (fact.type === 'voter') return voterKey
  return fact.type === 'claim' ? fact.address : `${fact.address} ${fact.filter}`
}

export function factOfKey(key: string): CreationFact {
  if (key === voterKey) return { type: 'voter' }
  const space = key.indexOf(' ')
  if (space < 0) return { type: 'claim', address: key }
  return { type: 'pending', address: key.slice(0, space), filter: key.slice(space + 1) }
}
