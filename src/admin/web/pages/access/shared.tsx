import type { VNode } from 'preact'
import { ownLoginLine, previewLines } from '../../../api/access-changes.ts'
import type { AccessPreview } from '../../../api/access.ts'
import { api } from '../../../api/index.ts'
import { proofWarning, type UserChangeKind } from '../../../api/name-proofs.ts'
import { call } from '../../api.ts'
import { Action } from '../../components/action.tsx'
import type { Parent } from '../../components/display.tsx'
import type { Values } from '../../components/form.tsx'
import { visible } from '../../format.ts'
import { useLogin } from '../../login.tsx'
import '../../styles/access.css'

interface ChangeProps<Answer> extends Parent {
  readonly label: string
  readonly question: string
  readonly submit?: string
  readonly primary?: boolean
  readonly danger?: boolean
  readonly send: (values: Values, dryRun: boolean) => Promise<Answer>
  /** Follows the effects in the preview. */
  readonly notice?: (values: Values, answer: Answer) => Promise<VNode | undefined> | undefined
  /** Finds further warnings in the answer of a dry run. */
  readonly warningsOf?: (answer: Answer) => readonly string[] | undefined
  readonly done: (answer: Answer) => string | VNode
}

/** An action with a preview of the clients that it affects. */
export function Change<Answer extends { readonly preview?: AccessPreview }>(props: ChangeProps<Answer>): VNode {
  const { send, done, notice, warningsOf, ...action } = props
  const isPerson = useLogin().user !== undefined
  const warnings = async (values: Values): Promise<string[]> => {
    if (!isPerson && !warningsOf) return []
    const answer = await send(values, true)
    return [...(warningsOf?.(answer) ?? []), ...(answer.preview?.endsLogin ? [`${ownLoginLine}.`] : [])]
  }
  const preview = async (values: Values): Promise<VNode> => {
    const answer = await send(values, true)
    // That is a warning, which must be accepted.
    const effects = { ...answer.preview!, endsLogin: false }
    const isHarmless = effects.disconnected + effects.subscriptions === 0 && !effects.unreachable
    return (
      <>
        {previewLines(effects).map((line) => (
          <p class={`notice ${isHarmless ? 'good' : 'warn'}`}>{visible(line)}.</p>
        ))}
        {await notice?.(values, answer)}
      </>
    )
  }
  return (
    <Action
      {...action}
      scope="admin"
      preview={preview}
      warnings={warnings}
      run={async (values) => done(await send(values, false))}
    />
  )
}

/** The notice that certificates or pre-shared keys still or again authenticate as these users, if there is one. */
export async function proofNotice(kind: UserChangeKind, users: readonly string[] | number): Promise<VNode | undefined> {
  // The result of a change may have a generated password, so it must be shown even if this request fails.
  const page = await call(api.access.users, { limit: 1 }).catch(() => undefined)
  const warning = proofWarning(page?.nameProofs, kind, users)
  return warning === undefined ? undefined : <p class="notice warn">Note that {visible(warning)}.</p>
}

export function ReadOnly(): VNode {
  return <span class="badge">read-only</span>
}

/** Names that are separated by commas. @param before kept if the text is unchanged, as a name may contain a comma */
export function namesOf(text = '', before: readonly string[] = []): readonly string[] {
  return text === before.join(', ') ? before : text.split(',').flatMap((name) => name.trim() || [])
}
