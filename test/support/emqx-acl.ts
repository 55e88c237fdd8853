// Random acl.conf files, each with a first-match model that is built along with its text and shares no code with the importer.
import type { SeededRandom } from './random.ts'

export interface AclClient {
  readonly user: string | undefined
  readonly clientId: string
  readonly address: string
}

export interface AclRequest {
  readonly client: AclClient
  readonly action: 'publish' | 'subscribe'
  readonly topic: string
  readonly qos: number
  readonly retain: boolean
}

type Part = readonly [text: string, matches: (request: AclRequest) => boolean]

const users = ['ann', 'bob', 'a', 'a/b', 'dev-1']
const clientIds = ['a', 'b', 'dev-1', 'a.b', 'axb', 'a/b']
const addresses = ['10.0.0.1', '10.1.0.1', '192.0.2.7', '2001:db8::1']
const ranges = [
  ['10.0.0.0/8', '10.'],
  ['10.1.0.0/16', '10.1.'],
  ['192.0.2.7', '192.0.2.7'],
  ['2001:db8::/32', '2001'],
] as const

export function randomClient(random: SeededRandom): AclClient {
  return {
    user: random.once(6) ? undefined : random.pick(users),
    clientId: random.once(20) ? '+' : random.pick(clientIds),
    address: random.pick(addresses),
  }
}

export function randomTopic(random: SeededRandom, more: readonly string[] = []): string {
  const levels = Array.from({ length: 1 + random.below(3) }, () => random.pick(['a', 'a', 'b', 'ann', ...more]))
  if (random.once(8)) levels[0] = random.pick(['$SYS', '$SYS', '$x'])
  if (more.length > 0 && random.once(2)) levels[levels.length - 1] = '#'
  return levels.join('/')
}

/** As emqx_topic:match for lists of levels: "+" also matches the "#" of a filter, and "$" is not special. */
export function matchesLevels(name: string, filter: string): boolean {
  const [have, want] = [name.split('/'), filter.split('/')]
  const fixed = want.at(-1) === '#' ? want.slice(0, -1) : want
  const fits = fixed === want ? have.length === want.length : have.length >= fixed.length
  return fits && fixed.every((level, at) => level === '+' || level === have[at])
}

/** @param isOdd the file may have rules that godwit cannot express */
export function randomAcl(random: SeededRandom, isOdd: boolean) {
  const is4 = random.once(3)
  const rules = Array.from({ length: 1 + random.below(7) }, () => {
    const effect = random.pick(['allow', 'allow', 'deny'])
    const topics = Array.from({ length: 1 + random.below(2) }, () => topicPart(random, is4, isOdd))
    const parts = [whoPart(random, is4, isOdd, 0), actionPart(random, is4, isOdd), anyOf(topics)]
    const text = `{${effect}, ${parts.map(([one]) => one).join(', ')}}.`
    return { effect, text, matches: (request: AclRequest) => parts.every(([, matches]) => matches(request)) }
  })
  const last = random.pick(['allow', 'deny', undefined])
  if (last) rules.push({ effect: last, text: `{${last}, all}. % the rest`, matches: () => true })
  return {
    text: rules.map(({ text }) => `${text}\n`).join(''),
    /** With `no_match = deny`. @param hidesReserved as in late releases, a leading wildcard does not match "$" */
    allows: (request: AclRequest, hidesReserved = false): boolean => {
      const asked = { ...request, hidesReserved }
      return rules.find(({ matches }) => matches(asked))?.effect === 'allow'
    },
  }
}

function anyOf(parts: readonly Part[]): Part {
  return [`[${parts.map(([text]) => text).join(', ')}]`, (request) => parts.some(([, matches]) => matches(request))]
}

function whoPart(random: SeededRandom, is4: boolean, isOdd: boolean, depth: number): Part {
  const [user, id, pattern] = [random.pick(users), random.pick(clientIds), random.pick(['^a', 'b$', 'v-[0-9]', '.*'])]
  const [range, prefix] = random.pick(ranges)
  const test = (name: string | undefined): boolean => name !== undefined && new RegExp(pattern).test(name)
  const choice = random.below(depth < 2 ? 12 : 9)
  if (choice === 0) return [`{${is4 ? 'user' : 'username'}, "${user}"}`, ({ client }) => client.user === user]
  if (choice === 1) return [`{${is4 ? 'client' : 'clientid'}, <<"${id}">>}`, ({ client }) => client.clientId === id]
  if (choice === 2) return [`{ipaddr, "${range}"}`, ({ client }) => client.address.startsWith(prefix)]
  if (choice === 3)
    return [
      `{ipaddrs, ["${range}", "10.0.0.1"]}`,
      ({ client: { address } }) => address.startsWith(prefix) || address === '10.0.0.1',
    ]
  if (choice === 4 && !is4) return [`{username, {re, "${pattern}"}}`, ({ client }) => test(client.user)]
  if (choice === 5 && !is4) return [`{clientid, {re, "${pattern}"}}`, ({ client }) => test(client.clientId)]
  if (choice === 6 && !is4 && isOdd) return ['{client_attr, "site", "north"}', ({ client }) => client.clientId < 'b']
  if (choice < 9) return ['all', () => true]
  const parts = Array.from({ length: 2 + random.below(2) }, () => whoPart(random, is4, isOdd, depth + 1))
  const [list, some] = anyOf(parts)
  if (choice === 9) return [`{'or', ${list}}`, some]
  return [`{'and', ${list}}`, (request) => parts.every(([, matches]) => matches(request))]
}

function actionPart(random: SeededRandom, is4: boolean, isOdd: boolean): Part {
  const both = is4 ? 'pubsub' : 'all'
  const name = random.pick(['publish', 'subscribe', both])
  const isAction = ({ action }: AclRequest): boolean => name === both || name === action
  if (is4 || !random.once(4)) return [name, isAction]
  const [qos, retain] = [random.below(3), random.once(2)]
  if (isOdd && random.once(2)) return [`{${name}, [{qos, ${qos}}]}`, (one) => isAction(one) && one.qos === qos]
  return [
    `{${name}, [{retain, ${retain}}]}`,
    (one) => isAction(one) && (one.action === 'subscribe' || one.retain === retain),
  ]
}

function topicPart(random: SeededRandom, is4: boolean, isOdd: boolean): Part {
  if (random.once(5)) {
    const exact = randomTopic(random, ['+'])
    return [is4 || random.once(2) ? `{eq, "${exact}"}` : `"eq ${exact}"`, ({ topic }) => topic === exact]
  }
  const [user, id] = is4 ? ['%u', '%c'] : ['${username}', '${clientid}']
  const filter = randomTopic(random, ['+', '+', random.pick([user, id, ...(isOdd && !is4 ? [`${id}nn`] : [])])])
  return [
    `"${filter}"`,
    ({ client, topic, hidesReserved }: AclRequest & { hidesReserved?: boolean }) => {
      if (filter.includes(user) && client.user === undefined) return false
      if (filter.includes(id) && client.clientId === '+') return false
      if (hidesReserved && topic.startsWith('$') && /^[+#]/.test(filter)) return false
      return matchesLevels(topic, filter.replaceAll(user, client.user ?? '').replaceAll(id, client.clientId))
    },
  ]
}
