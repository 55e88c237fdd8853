import type { ApiRoute } from './index.ts'

// A destructive route accepts two more query parameters:
//
//   preview=true      changes nothing, and answers { impact }
//   expect=TEXT       with `expectationOf` that impact: fails with 409 `changed` if the impact is now another one

/** What the counts of an impact mean: the verb, the noun, and the end of the sentence. */
export const impactKinds = {
  messages: ['deletes', 'message'],
  sessions: ['deletes', 'session'],
  queuedMessages: ['discards', 'undelivered message', 'or turns them into dead letters, where those are enabled'],
  clients: ['disconnects', 'client'],
  subscriptions: ['stops delivery to', 'subscription'],
  retainedMessages: ['deletes', 'retained message'],
  delayedMessages: ['cancels', 'delayed message'],
  deadLetters: ['removes', 'dead letter'],
  replayedLetters: ['replays', 'dead letter'],
  skippedMessages: ['skips', 'undelivered message'],
  repeatedMessages: ['resends up to', 'message'],
  consumerGroups: ['deletes', 'consumer group'],
  unreadMessages: ['gives up', 'unread message', 'of the group'],
  outputs: ['removes', 'output'],
  users: ['removes', 'user'],
  members: ['removes', 'user', 'from the group'],
  rules: ['removes', 'rule'],
  bans: ['removes', 'ban'],
  tokens: ['revokes', 'API token'],
  certificates: ['revokes', 'certificate'],
  devices: ['forgets', 'device'],
  attributes: ['removes or overwrites', 'attribute value'],
  desiredValues: ['removes', 'desired value'],
  recipients: ['cancels the command for', 'waiting device'],
  exchanges: ['deletes', 'exchange'],
  bindings: ['deletes', 'binding'],
  transactions: ['aborts', 'transaction'],
  inventoryItems: ['abandons', 'item', "in the node's inventory"],
  unreachableNodes: ['leaves out', 'node', 'that did not respond'],
} as const satisfies Record<string, readonly string[]>

/** How many things of each kind a request affects. */
export type Impact = { readonly [Kind in keyof typeof impactKinds]?: number }

/** Such as `clients:1,sessions:1`. Counts of 0 are left out. */
export function expectationOf(impact: Impact): string {
  const counts = Object.entries(impact).filter(([, count]) => count > 0)
  return counts
    .map(([kind, count]) => `${kind}:${count}`)
    .sort()
    .join()
}

/** A sentence for each count above 0, or else for the first count. @param many writes a number with its noun */
export function impactSentences(impact: Impact, many: (count: number, noun: string) => string): string[] {
  const all = Object.entries(impact) as [keyof Impact, number][]
  const counted = all.filter(([, count]) => count > 0)
  return (counted.length > 0 ? counted : all.slice(0, 1)).map(([kind, count]) => {
    const [verb, noun, ...end] = impactKinds[kind]
    return `This ${[verb, many(count, noun), ...end].join(' ')}.`
  })
}

/** The preview of a destructive route. */
export function previewOf<Input>(route: ApiRoute<Input>): ApiRoute<Input & { preview: true }, { impact: Impact }> {
  return withParameter(route, 'preview')
}

/** A destructive route that also takes `expect`. */
export function expecting<Input, Answer>(
  route: ApiRoute<Input, Answer>,
): ApiRoute<Input & { expect: string | undefined }, Answer> {
  return withParameter(route, 'expect')
}

function withParameter<Input, Answer>({ method, path, inQuery }: ApiRoute, name: string): ApiRoute<Input, Answer> {
  return { method, path, ...(inQuery && { inQuery: [...inQuery, name] }) }
}
