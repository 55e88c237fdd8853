import type { ComponentChildren, InputHTMLAttributes, VNode } from 'preact'
import { useId, useState } from 'preact/hooks'
import { visible } from '../format.ts'
import { type Parent, Problem } from './display.tsx'

/** The fields of a form that are not empty, by name. */
export type Values = Readonly<Record<string, string | undefined>>

interface FormProps extends Parent {
  readonly submit: string
  /** Its result or error is shown below the form. */
  readonly run: (values: Values) => Promise<ComponentChildren | void> | void
}

export function Form({ submit, run, children }: FormProps): VNode {
  const [{ isBusy, result, error }, setState] = useState<{ isBusy?: true; result?: ComponentChildren; error?: string }>(
    {},
  )
  const send = async (event: SubmitEvent): Promise<void> => {
    event.preventDefault()
    if (isBusy) return
    const fields = [...new FormData(event.target as HTMLFormElement)].filter(([, value]) => value !== '')
    setState({ isBusy: true })
    try {
      setState({ result: (await run(Object.fromEntries(fields) as Values)) ?? undefined })
    } catch (fault) {
      setState({ error: (fault as Error).message })
    }
  }
  return (
    <>
      <form onSubmit={(event) => void send(event)}>
        {children}
        <button class="primary" aria-busy={isBusy}>
          {submit}
        </button>
      </form>
      <Problem text={error} />
      <div aria-live="polite">{typeof result === 'string' ? <p class="notice good">{visible(result)}</p> : result}</div>
    </>
  )
}

export function Field({ label, ...input }: { label: string } & InputHTMLAttributes<HTMLInputElement>): VNode {
  return (
    <label class={input.type === 'checkbox' ? 'check' : 'field grow'}>
      {label}
      <input autocomplete="off" autocapitalize="off" spellcheck={false} {...input} />
    </label>
  )
}

interface SelectProps {
  readonly label: string
  readonly name: string
  /** The first one is the default. An empty one is shown as "all". */
  readonly options: readonly string[]
}

export function Select({ label, name, options }: SelectProps): VNode {
  const id = useId()
  return (
    <div class="field">
      <label for={id}>{label}</label>
      <select id={id} name={name}>
        {options.map((option) => (
          <option key={option} value={option}>
            {option || 'all'}
          </option>
        ))}
      </select>
    </div>
  )
}
