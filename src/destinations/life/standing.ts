/**
 * Of several parts of a destination, the one with the earliest rank takes the new messages.
 * `named`: the setting `node` names its node. `undated`: the clock was not set when it was created. `lifeTable` gives the later ones.
 */
export const ranks = ['named', 'dated', 'undated', 'restored', 'superseded', 'arriving', 'departed', 'retired'] as const
export type Rank = (typeof ranks)[number]

/** What all nodes know of a part. */
export type Standing =
  { readonly rank: Exclude<Rank, 'dated'> } | { readonly rank: 'dated'; readonly createdSeconds: number }

/** Negative: `a` comes first. Of two dated parts, the older one does. */
export function compareStandings(a: Standing, b: Standing): number {
  if (a.rank === 'dated' && b.rank === 'dated') return a.createdSeconds - b.createdSeconds
  return ranks.indexOf(a.rank) - ranks.indexOf(b.rank)
}

/** Whether the other node of a move has the same messages. */
export function isOfMove({ rank }: Standing): boolean {
  return rank === 'arriving' || rank === 'departed'
}
