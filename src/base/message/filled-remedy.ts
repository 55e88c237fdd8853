import { pastedArgument } from './pasted-argument.ts'
import { ownText } from './own-text.ts'
import { remedies } from './remedies.ts'

/** What is known about a rejection. A client has chosen most of these values. */
export interface RemedyValues {
  /** A topic or a topic filter. */
  readonly topic?: string | undefined
  readonly user?: string | undefined
  /** The client has connected without a user name. Otherwise, a missing `user` is merely unknown. */
  readonly isAnonymous?: boolean | undefined
  readonly client?: string | undefined
  readonly tenant?: string | undefined
}

const placeholders = /\b(?:TOPIC|ADDRESS|USER|CLIENT)\b/g

/** Other remedies may contain names, and a name may look like a placeholder. */
const templates = new Set<string>(Object.values(remedies).filter((text) => text.search(placeholders) >= 0))

/** In a rule, `%c` and `%u` would match other topics. Delayed and transactional messages are authorized by their final topic. */
const notForRules = /%[cu]|^\$(?:delayed|tx|share)(?:\/|$)/

/**
 * Inserts shell-quoted values into the command of a remedy. A placeholder stays if its value is unknown or unsafe to paste.
 * This allocates, so call it only for a rejection.
 */
export function filledRemedy(remedy: string, values: RemedyValues): string {
  if (!templates.has(remedy)) return remedy
  const template = values.isAnonymous && !values.user ? remedy.replace('--user USER', '--anonymous') : remedy
  return ownText(
    template.replace(placeholders, (placeholder) => pastedArgument(valueOf(placeholder, values)) ?? placeholder),
  )
}

function valueOf(placeholder: string, { topic = '', user, client, tenant }: RemedyValues): string | undefined {
  if (placeholder === 'USER') return user
  // Without its tenant, the ID could select another client.
  if (placeholder === 'CLIENT') return tenant === undefined ? client : undefined
  const filter = ruleTopic(topic, tenant)
  if (placeholder === 'TOPIC') return notForRules.test(filter) ? undefined : filter
  const address = /^\$share\/(\$queue|\$stream):([\w.~-]+)[:/]/.exec(topic)
  return address ? `${address[1]}/${address[2]}` : /^\$(?:queue|stream)\/[\w.~-]+(?=\/|$)/.exec(filter)?.[0]
}

/** ACL rules name neither the group of a shared subscription nor the client's own tenant. */
function ruleTopic(topic: string, tenant: string | undefined): string {
  const filter = topic.replace(/^\$share\/[^/]+\//, '')
  const root = `$tenant/${tenant}/`
  return tenant !== undefined && filter.startsWith(root) ? filter.slice(root.length) : filter
}
