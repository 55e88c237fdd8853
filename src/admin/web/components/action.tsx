import { type ComponentChildren, createContext, type VNode } from 'preact'
import { useContext, useLayoutEffect, useRef, useState } from 'preact/hooks'
import type { Scope } from '../../api/scopes.ts'
import { visible } from '../format.ts'
import { useScope } from '../login.tsx'
import { refresh } from '../polling.ts'
import { goTo } from '../router.ts'
import { Notices, type Parent, Problem } from './display.tsx'
import { Field, type Values, valuesOf } from './form.tsx'
import { toast, Toasts } from './toast.tsx'

/** The children are fields of the dialog. */
export interface ActionProps extends Parent {
  readonly label: string
  readonly question: string
  readonly scope?: Scope
  /** It destroys something. */
  readonly danger?: boolean
  /** The main action of its page. */
  readonly primary?: boolean
  /** The button that confirms. Default: `label`. */
  readonly submit?: string
  /** What the action would do. It is shown at once, unless fields are required. */
  readonly preview?: (values: Values) => Promise<ComponentChildren>
  /** The action can be confirmed only while the preview of its present input is shown. */
  readonly needsPreview?: boolean
  /** The preview follows the input, so the dialog has no button for it. */
  readonly previewsLive?: boolean
  /** What the user may not expect of this input. The action runs only after the user has accepted these sentences. */
  readonly warnings?: (values: Values) => Promise<readonly string[]>
  /** @returns what was done: a text for a toast, or an element that stays in the dialog */
  readonly run: (values: Values) => Promise<string | VNode>
}

/** Thrown by `run` if the action was not carried out because its preview is out of date. */
export class OutdatedPreview extends Error {
  constructor(readonly preview: VNode) {
    super(
      'Nothing was changed, because the state has changed since the preview. Check the new preview, and confirm again.',
    )
  }
}

const typingPauseMs = 400

const Confirm = createContext<((action: ActionProps) => void) | undefined>(undefined)

/** A button that changes something after a confirmation. */
export function Action(action: ActionProps): VNode {
  const { label, scope = 'operate', primary, danger } = action
  const confirm = useContext(Confirm)!
  const isAllowed = useScope(scope)
  return (
    <button
      class={primary ? 'primary' : danger ? 'danger' : undefined}
      disabled={!isAllowed}
      title={isAllowed ? undefined : `Requires the ${scope} scope`}
      onClick={() => confirm(action)}
    >
      {label}
    </button>
  )
}

/** A button that opens a page for admins. */
export function AdminLink({ label, to }: { label: string; to: string }): VNode {
  const isAllowed = useScope('admin')
  return (
    <button
      disabled={!isAllowed}
      title={isAllowed ? undefined : 'Requires the admin scope'}
      onClick={() => void goTo(to)}
    >
      {label}
    </button>
  )
}

/** Shows the dialogs and results of actions. They are kept here, as the row of a button can disappear at any time. */
export function Actions({ children }: Parent): VNode {
  const [action, setAction] = useState<ActionProps>()
  return (
    <Confirm.Provider value={setAction}>
      {children}
      {action && <Dialog action={action} onClose={() => setAction(undefined)} />}
      <Toasts />
    </Confirm.Provider>
  )
}

interface Progress {
  readonly isBusy?: boolean
  readonly error?: string
  readonly preview?: ComponentChildren
  readonly warnings?: readonly string[]
  readonly result?: VNode
}

/** Stays open until the action has succeeded, so that the input can be corrected. */
function Dialog({ action, onClose }: { action: ActionProps; onClose: () => void }): VNode {
  const { label, question, submit = label, needsPreview, previewsLive, children } = action
  const dialog = useRef<HTMLDialogElement>(null)
  const form = useRef<HTMLFormElement>(null)
  const [{ isBusy, error, preview, warnings, result }, setProgress] = useState<Progress>({})
  // An answer of a preview is discarded when the input has changed meanwhile.
  const latest = useRef(0)
  const awaitsPreview = needsPreview && !preview
  const close = (): void => dialog.current?.close()
  const showPreview = async (): Promise<void> => {
    if (!form.current!.reportValidity()) return
    const turn = ++latest.current
    const shown = await action.preview!(valuesOf(form.current!)).then(
      (preview) => ({ preview }),
      ({ message }: Error) => ({ error: message }),
    )
    if (turn === latest.current) setProgress(shown)
  }
  const forgetPreview = (): void => {
    const turn = ++latest.current
    if (preview ?? warnings) setProgress({ isBusy })
    if (previewsLive)
      setTimeout(() => turn === latest.current && form.current?.checkValidity() && void showPreview(), typingPauseMs)
  }
  const confirm = async (event: SubmitEvent): Promise<void> => {
    event.preventDefault()
    if (isBusy) return
    if (awaitsPreview) return showPreview()
    const turn = ++latest.current
    const values = valuesOf(form.current!)
    setProgress({ isBusy: true, preview, warnings })
    try {
      const found = (await action.warnings?.(values)) ?? []
      if (found.length > 0 && values.accepted !== found.join(' ')) return setProgress({ preview, warnings: found })
      const outcome = await action.run(values)
      if (typeof outcome === 'string') {
        close()
        toast(outcome)
      } else if (dialog.current?.open) setProgress({ result: outcome })
      else toast(`${label} succeeded. The result is not shown because the dialog was closed.`, 'warn')
    } catch (fault) {
      const current = fault instanceof OutdatedPreview ? fault.preview : preview
      const kept = needsPreview && turn === latest.current ? current : undefined
      if (dialog.current?.open) setProgress({ error: (fault as Error).message, preview: kept })
      else toast((fault as Error).message, 'bad')
    }
    refresh()
  }
  useLayoutEffect(() => {
    dialog.current!.showModal()
    const isComplete = needsPreview ? form.current!.checkValidity() : !form.current!.querySelector('[required]')
    if (action.preview && isComplete) void showPreview()
  }, [action])
  // An action can open another page itself, and a result such as a password is shown only once.
  const hasOutcome = isBusy ?? result !== undefined
  useLayoutEffect(() => {
    if (!hasOutcome) addEventListener('hashchange', close)
    return () => removeEventListener('hashchange', close)
  }, [hasOutcome])
  return (
    <dialog ref={dialog} aria-label={label} data-has-outcome={hasOutcome} onClose={onClose}>
      <h2>{label}</h2>
      {!result && <p>{visible(question)}</p>}
      <form ref={form} onSubmit={(event) => void confirm(event)} onInput={forgetPreview}>
        {!result && children}
        <div aria-live="polite">
          {result ?? (typeof preview === 'string' ? <p class="notice warn">{visible(preview)}</p> : preview)}
          {warnings && <Warnings key={warnings.join(' ')} sentences={warnings} />}
          <Problem text={error} />
        </div>
        <div class="buttons">
          {!result && action.preview && children && !previewsLive && (
            <button
              type={awaitsPreview ? 'submit' : 'button'}
              disabled={isBusy}
              onClick={awaitsPreview ? undefined : () => void showPreview()}
            >
              Preview
            </button>
          )}
          <button type="button" onClick={close}>
            {isBusy || result ? 'Close' : 'Cancel'}
          </button>
          {!result && (
            <button class={action.danger ? 'primary danger' : 'primary'} disabled={awaitsPreview} aria-busy={isBusy}>
              {submit}
            </button>
          )}
        </div>
      </form>
    </dialog>
  )
}

function Warnings({ sentences }: { sentences: readonly string[] }): VNode {
  return (
    // Other input discards the warnings.
    <div onInput={(event) => event.stopPropagation()}>
      <Notices texts={sentences} />
      <Field label="Continue anyway" name="accepted" type="checkbox" value={sentences.join(' ')} />
    </div>
  )
}
