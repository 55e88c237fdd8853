import { createContext, type VNode } from 'preact'
import { useContext, useLayoutEffect, useRef, useState } from 'preact/hooks'
import type { Scope } from '../../api/scopes.ts'
import { visible } from '../format.ts'
import { useScope } from '../login.tsx'
import { refresh } from '../polling.ts'
import { type Parent, Problem } from './display.tsx'
import { Form, type Values } from './form.tsx'

/** The children are fields of the dialog. */
interface ActionProps extends Parent {
  readonly label: string
  readonly question: string
  readonly scope?: Scope
  /** @returns what was done */
  readonly run: (values: Values) => Promise<string>
}

const Confirm = createContext<((action: ActionProps) => void) | undefined>(undefined)

/** A button that changes something after a confirmation. */
export function Action(action: ActionProps): VNode {
  const { label, scope = 'operate' } = action
  const confirm = useContext(Confirm)!
  const isAllowed = useScope(scope)
  return (
    <button
      disabled={!isAllowed}
      title={isAllowed ? undefined : `Needs the scope ${scope}`}
      onClick={() => confirm(action)}
    >
      {label}
    </button>
  )
}

/** Shows the dialogs and results of actions. They are kept here, as the row of a button can disappear at any time. */
export function Actions({ children }: Parent): VNode {
  const [action, setAction] = useState<ActionProps>()
  const [{ text, error }, setOutcome] = useState<{ text?: string; error?: string }>({})
  const start = ({ label, run }: ActionProps, values: Values): void => {
    setOutcome({ text: `${label} is in progress…` })
    void run(values)
      .then(
        (text) => setOutcome({ text }),
        ({ message }: Error) => setOutcome({ error: message }),
      )
      .then(refresh)
  }
  return (
    <Confirm.Provider value={setAction}>
      {children}
      {action && (
        <Dialog action={action} onConfirm={(values) => start(action, values)} onClose={() => setAction(undefined)} />
      )}
      <div class="outcome" role="status">
        {text && <p class="notice">{visible(text)}</p>}
        <Problem text={error} />
        {(text ?? error) && <button onClick={() => setOutcome({})}>Dismiss</button>}
      </div>
    </Confirm.Provider>
  )
}

function Dialog({
  action,
  onConfirm,
  onClose,
}: {
  action: ActionProps
  onConfirm: (values: Values) => void
  onClose: () => void
}): VNode {
  const dialog = useRef<HTMLDialogElement>(null)
  useLayoutEffect(() => dialog.current!.showModal(), [action])
  const close = (): void => dialog.current!.close()
  const confirm = (values: Values): void => {
    onConfirm(values)
    close()
  }
  return (
    <dialog ref={dialog} aria-label={action.label} onClose={onClose}>
      <h2>{action.label}</h2>
      <p>{visible(action.question)}</p>
      <Form submit={action.label} run={confirm}>
        {action.children}
        <button type="button" onClick={close}>
          Cancel
        </button>
      </Form>
    </dialog>
  )
}
