import type { VNode } from 'preact'
import { ownLoginLine, previewLines } from '../../../api/access-changes.ts'
import type { AccessPreview } from '../../../api/access.ts'
import { api, type ApiRoute } from '../../../api/index.ts'
import { proofWarning, type UserChangeKind } from '../../../api/name-proofs.ts'
import { call } from '../../api.ts'
import { Action } from '../../components/action.tsx'
import { Destructive } from '../../components/destructive.tsx'
import { Notices, type Parent } from '../../components/display.tsx'
import type { Values } from '../../components/form.tsx'
import { visible } from '../../format.ts'
import { useLogin } from '../../login.tsx'
import '../../styles/access.css'

interface ChangeProps<Answer> extends Parent {
  readonly label: string
  readonly question: string
  readonly submit?: string
  readonly primary?: boolean
  readonly send: (values: Values, dryRun: boolean) => Promise<Answer>
  /** Follows the effects in the preview. */
  readonly notice?: (values: Values, answer: Answer) => Promise<VNode | undefined> | undefined
  /** Finds further warnings in the answer of a dry run. */
  readonly warningsOf?: (answer: Answer) => readonly string[] | undefined
  readonly done: (answer: Answer) => string | VNode
}

type Previewed = { readonly preview?: AccessPreview }

/** An action with a preview of the clients that it affects. */
export function Change<Answer extends Previewed>(props: ChangeProps<Answer>): VNode {
  const { send, done, notice: _, warningsOf: __, ...action } = props
  return (
    <Action {...action} {...useEffects(props)} scope="admin" run={async (values) => done(await send(values, false))} />
  )
}

interface RemovalProps<Input, Answer> extends Pick<ChangeProps<Answer>, 'label' | 'question' | 'notice' | 'done'> {
  readonly route: ApiRoute<Input & { readonly dryRun?: boolean | undefined }, Answer>
  readonly input: Input
}

/** A `Change` that removes something, and stops if it would affect other numbers than its preview. */
export function Removal<Input extends object, Answer extends Previewed>(props: RemovalProps<Input, Answer>): VNode {
  const { input, notice, ...action } = props
  const { preview, warnings } = useEffects({ send: () => call(props.route, { ...input, dryRun: true }), notice })
  return <Destructive {...action} scope="admin" input={() => input} details={() => preview({})} warnings={warnings} />
}

/** What the dry run of a change says. */
function useEffects<Answer extends Previewed>({
  send,
  notice,
  warningsOf,
}: Pick<ChangeProps<Answer>, 'send' | 'notice' | 'warningsOf'>) {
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
        <Notices tone={isHarmless ? 'good' : 'warn'} texts={previewLines(effects).map((line) => `${line}.`)} />
        {await notice?.(values, answer)}
      </>
    )
  }
  return { preview, warnings }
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
