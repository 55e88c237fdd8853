import { ownText } from '../../../base/message/own-text.ts'
import { pastedArgument } from '../../../base/message/pasted-argument.ts'
import { hasPlaceholder } from './placeholders.ts'
import type { Action, RulePlace } from './rules.ts'

/** One change of the rules that a denied request needs. */
export type RemedyStep =
  | AllowStep
  | { readonly kind: 'remove'; readonly number: number; readonly file: string }
  | { readonly kind: 'remove-stored'; readonly id: string }
  /** No command changes this deny rule. */
  | { readonly kind: 'edit'; readonly place: RulePlace | undefined }
  | { readonly kind: 'acl-file'; readonly access: 'read' | 'write'; readonly topic: string }
  /** The client has got these rules when it authenticated. */
  | { readonly kind: 'log-in'; readonly source: string }

interface AllowStep {
  readonly kind: 'allow'
  readonly actions: readonly Action[]
  readonly topic: string
  /** Undefined or empty: anonymous. */
  readonly user: string | undefined
  /** The rule works only in this file. */
  readonly file?: string
  /** There is no file that the rule could be added to. */
  readonly isStored?: true
}

/** The device registry stores no more, and a command that is cut could remove another rule. */
const maxChars = 400
const more = '; then see godwit acl test'

/** The steps in an order in which they work, as many as fit. */
export function remedyText(steps: readonly RemedyStep[]): string {
  // A removal renumbers the later rules, and the last rule of a file cannot be removed.
  const rank = (step: RemedyStep): number => (step.kind === 'remove' ? 1 / step.number : 0)
  const sorted = steps.toSorted((a, b) => rank(a) - rank(b))
  const firstRemoval = sorted.find(({ kind }) => kind === 'remove' || kind === 'remove-stored')
  const texts = [...new Set(sorted.map((step) => stepText(step, step === firstRemoval)))]
  const joined = (count: number): string => texts.slice(0, count).join('; then ') + (count < texts.length ? more : '')
  let count = texts.length
  while (count > 1 && joined(count).length > maxChars) count--
  return ownText(joined(count))
}

function stepText(step: RemedyStep, isFirstRemoval: boolean): string {
  const narrow = `${isFirstRemoval ? 'narrow the deny rule, or remove it for all its clients with' : 'likewise'} godwit acl rm`
  switch (step.kind) {
    case 'allow':
      return `allow it with ${allowCommand(step)}`
    case 'remove':
      return `${narrow} ${step.number} ${configFlag(step.file)}`
    case 'remove-stored':
      return `${narrow} ${pastedArgument(step.id) ?? 'ID'}`
    case 'edit': {
      const { source = 'permissions', line } = step.place ?? {}
      if (line === undefined) return `narrow or remove the deny rule in ${source}`
      return `narrow or remove the deny rule in line ${line} of ${source}, and run godwit config reload`
    }
    case 'acl-file':
      return `give the user a line with topic ${step.access} ${pastedArgument(step.topic) === undefined ? 'TOPIC' : step.topic} in the acl_file, and run godwit config reload`
    case 'log-in':
      return `allow it in the rules from ${step.source}, and reconnect the client${step.source === 'auth.http' ? ' after auth.http.cacheSeconds' : ''}`
  }
}

function allowCommand({ actions, topic, user, file, isStored }: AllowStep): string {
  // In a rule, `%c` and `%u` would match other topics.
  const filter = (hasPlaceholder(topic) ? undefined : pastedArgument(topic)) ?? 'TOPIC'
  const who = user ? `--user ${pastedArgument(user) ?? 'USER'}` : '--anonymous'
  const where = isStored ? ' --stored' : file === undefined ? '' : ` ${configFlag(file)}`
  return `godwit acl set allow ${actions.join(',')} ${filter} ${who}${where}`
}

function configFlag(file: string): string {
  return `--config ${pastedArgument(file) ?? 'FILE'}`
}
