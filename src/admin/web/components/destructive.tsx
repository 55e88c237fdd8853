import type { ComponentChildren, VNode } from 'preact'
import { expectationOf, expecting, type Impact, impactSentences, previewOf } from '../../api/impact.ts'
import type { ApiRoute } from '../../api/index.ts'
import { call } from '../api.ts'
import { plural } from '../format.ts'
import { Action, type ActionProps, OutdatedPreview } from './action.tsx'
import { Field, type Values } from './form.tsx'

interface DestructiveProps<Input, Answer> extends Omit<ActionProps, 'preview' | 'needsPreview' | 'run'> {
  readonly route: ApiRoute<Input, Answer>
  /** Makes the request from the fields of the dialog. */
  readonly input: (values: Values) => NoInfer<Input> | Promise<NoInfer<Input>>
  /** Follows the counts in the preview. */
  readonly details?: (input: NoInfer<Input>) => Promise<ComponentChildren>
  /** Runs between the confirmation and the request. */
  readonly before?: () => Promise<void>
  /** @returns what was done, as `run` of an `Action` does */
  readonly done: (answer: NoInfer<Answer>, input: NoInfer<Input>) => string | VNode | Promise<string | VNode>
}

/** An action on a destructive route. It shows what the request will affect, and stops if that has changed since. */
export function Destructive<Input extends object, Answer>(props: DestructiveProps<Input, Answer>): VNode {
  const { route, input, details, before, done, ...action } = props
  const impactOf = async (request: Input): Promise<Impact> =>
    (await call(previewOf(route), { ...request, preview: true })).impact
  const preview = async (values: Values): Promise<VNode> => {
    const request = await input(values)
    return <Counts impact={await impactOf(request)}>{await details?.(request)}</Counts>
  }
  const run = async (values: Values): Promise<string | VNode> => {
    const request = await input(values)
    const expect = values.acceptsChanges === undefined ? (values.expect ?? '') : undefined
    await before?.()
    const answer = await call(expecting(route), { ...request, expect }).catch(async (error: Error) => {
      const impact = error.cause === 409 && expect !== undefined && (await impactOf(request).catch(() => undefined))
      if (!impact || expectationOf(impact) === expect) throw error
      throw new OutdatedPreview(
        <Counts impact={impact}>
          {await details?.(request)}
          <AcceptChanges />
        </Counts>,
      )
    })
    return done(answer, request)
  }
  return <Action danger {...action} needsPreview previewsLive preview={preview} run={run} />
}

/** The counts are also a field of the form, so the request expects exactly what the dialog shows. */
function Counts({ impact, children }: { impact: Impact; children: ComponentChildren }): VNode {
  const expectation = expectationOf(impact)
  return (
    <>
      <input type="hidden" name="expect" value={expectation} />
      <p class={expectation === '' ? 'notice good' : 'notice warn'}>{impactSentences(impact, plural).join(' ')}</p>
      {children}
    </>
  )
}

/** Without it, a queue that receives messages all the time could never be purged. */
function AcceptChanges(): VNode {
  return (
    // The dialog would discard its preview.
    <div onInput={(event) => event.stopPropagation()}>
      <Field label="Continue even if the numbers change again" name="acceptsChanges" type="checkbox" />
    </div>
  )
}
