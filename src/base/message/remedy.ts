import { ownText } from './own-text.ts'
import { pastedArgument } from './pasted-argument.ts'

/** The configuration key or the command that changes the outcome of a rejection. */
export type Remedy = string | RemedyTemplate

/** What a client has asked for when the ACL denies it. `republish`: to read a queue, and have its messages passed on. */
export type Permission = 'publish' | 'retain' | 'will' | 'retainedWill' | 'subscribe' | 'receive' | 'republish'

/** Why the ACL denies a request, and what allows it. */
export interface Denial {
  /** The deciding rule with its source. Undefined: no rule denies the request, and none allows it. */
  readonly cause: string | undefined
  readonly remedy: string
}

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

/** Shell-quoted values, or placeholders for those that are unknown or unsafe to paste. */
type RemedyArguments = Readonly<Record<'topic' | 'user' | 'client', string>>

/** A remedy with a command that needs values of the rejection. */
export class RemedyTemplate {
  readonly #write: (values: RemedyArguments) => string
  /** The ACL has denied this, so the client's rules can give a more exact remedy. */
  readonly permission: Permission | undefined

  /** @param write must add no quotes, because the JSON log would escape them */
  constructor(write: (values: RemedyArguments) => string, permission?: Permission) {
    this.#write = write
    this.permission = permission
  }

  /** This allocates, so call it only for a rejection. */
  filled({ topic, user, isAnonymous, client, tenant }: RemedyValues): string {
    return ownText(
      this.#write({
        topic: pastedArgument(topic) ?? 'TOPIC',
        user: isAnonymous && !user ? "''" : (pastedArgument(user) ?? 'USER'),
        // Without its tenant, the ID could select another client.
        client: pastedArgument(tenant === undefined ? client : undefined) ?? 'CLIENT',
      }),
    )
  }

  toString(): string {
    return this.filled({})
  }
}

export function filledRemedy(remedy: Remedy, values: RemedyValues): string {
  return typeof remedy === 'string' ? remedy : remedy.filled(values)
}
