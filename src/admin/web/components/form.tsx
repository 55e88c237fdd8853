import type {
  ComponentChildren,
  InputHTMLAttributes,
  LooseInputHTMLAttributes,
  TextareaHTMLAttributes,
  VNode,
} from 'preact'
import { useId, useLayoutEffect, useRef, useState } from 'preact/hooks'
import { visible } from '../format.ts'
import { keptValues } from '../kept.ts'
import { type Parent, Problem } from './display.tsx'

/** The fields of a form that are not empty, by name. */
export type Values = Readonly<Record<string, string | undefined>>

export function valuesOf(form: HTMLFormElement): Values {
  const data = new FormData(form)
  for (const { type, name, value, defaultValue } of form.querySelectorAll('input')) {
    const isTyped = type === 'text' && name !== 'payload' && value !== defaultValue
    // Spaces around a name are invisible. A blank field keeps them, because an empty one can mean "all".
    if (isTyped && data.has(name)) data.set(name, value.trim() || value)
  }
  return Object.fromEntries([...data].filter(([, value]) => value !== '')) as Values
}

/** @throws Error for `a, b`, which is a valid filter that matches neither topic */
export function singleFilter(text: string, remedy: string): string {
  if (/(^|\/)\*+(\/|$)/.test(text.trim()))
    throw new Error(
      '* is not an MQTT wildcard: use + or #. If the topic contains this character, use the command line.',
    )
  if (!/[,;]/.test(text)) return text.trim()
  throw new Error(
    `"${text}" would be treated as a single topic filter. ${remedy} If the topic contains a comma or semicolon, use the command line.`,
  )
}

/** A text without `*` is searched as a part of a name. */
export function patternOf(text: string | undefined): string | undefined {
  return text === undefined || text.includes('*') ? text : `*${text}*`
}

interface FormProps extends Parent {
  readonly submit: string
  /** Its result or error is shown below the form. */
  readonly run: (values: Values) => Promise<ComponentChildren | void> | void
}

/** Its input survives a visit to another page, except for passwords. */
export function Form({ submit, run, children }: FormProps): VNode {
  const [{ isBusy, result, error }, setState] = useState<{ isBusy?: true; result?: ComponentChildren; error?: string }>(
    {},
  )
  const form = useRef<HTMLFormElement>(null)
  const keptName = (): string => `${form.current!.closest('section')?.ariaLabel} ${submit}`
  useLayoutEffect(() => restoreInput(form.current!, keptValues().get(keptName()) as TypedInput | undefined), [])
  const send = async (event: SubmitEvent): Promise<void> => {
    event.preventDefault()
    if (isBusy) return
    const [values, kept, name] = [valuesOf(form.current!), keptValues(), keptName()]
    setState({ isBusy: true })
    try {
      setState({ result: (await run(values)) ?? undefined })
      // A search that has opened another address belongs to that one.
      if (kept !== keptValues()) kept.delete(name)
    } catch (fault) {
      setState({ error: (fault as Error).message })
    }
  }
  return (
    <>
      <form
        ref={form}
        onSubmit={(event) => void send(event)}
        onInput={() => keptValues().set(keptName(), inputOf(form.current!))}
      >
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

type TypedInput = ReadonlyMap<string, Pick<HTMLInputElement, 'value' | 'checked'>>

function keptFields(form: HTMLFormElement): HTMLInputElement[] {
  return [...form.querySelectorAll<HTMLInputElement>('[name]:not([type=password], [type=file])')]
}

function inputOf(form: HTMLFormElement): TypedInput {
  return new Map(keptFields(form).map(({ name, value, checked }) => [name, { value, checked }]))
}

function restoreInput(form: HTMLFormElement, input: TypedInput | undefined): void {
  for (const field of keptFields(form)) Object.assign(field, input?.get(field.name))
}

export const verbatim = { autocomplete: 'off', autocapitalize: 'off', spellcheck: false } as const

interface Labelled {
  readonly label: string
  /** Shown below the field. */
  readonly hint?: string
  /** The name of the request's field in errors, if it differs from `name`. */
  readonly 'data-field'?: string
}

export function Field({ label, hint, ...input }: Labelled & LooseInputHTMLAttributes): VNode {
  const id = useId()
  // The strict type pairs each `type` with its ARIA roles, so it rejects a `type` that is chosen at run time.
  const attributes = input as InputHTMLAttributes
  return (
    <div class={input.type === 'checkbox' || input.type === 'radio' ? 'check' : 'field grow'}>
      <label for={id}>{label}</label>
      <input id={id} aria-describedby={hint && `${id}-hint`} {...verbatim} {...attributes} />
      {hint && <small id={`${id}-hint`}>{hint}</small>}
    </div>
  )
}

export function TextArea({ label, hint, ...input }: Labelled & TextareaHTMLAttributes<HTMLTextAreaElement>): VNode {
  const id = useId()
  return (
    <div class="field full">
      <label for={id}>{label}</label>
      <textarea id={id} aria-describedby={hint && `${id}-hint`} rows={4} {...verbatim} {...input} />
      {hint && <small id={`${id}-hint`}>{hint}</small>}
    </div>
  )
}

interface SelectProps {
  readonly label: string
  readonly name: string
  /** An empty one is shown as "all". */
  readonly options: readonly string[]
  /** Default: the first option. */
  readonly defaultValue?: string
  /** Texts to show instead of options. */
  readonly labels?: Readonly<Record<string, string>>
  readonly onChange?: (option: string) => void
}

export function Select({ label, name, options, defaultValue, labels, onChange }: SelectProps): VNode {
  const id = useId()
  // As a property, `selected` would undo the choice of the user at each render.
  const preset = (element: HTMLOptionElement | null): void => {
    if (element && !element.defaultSelected) element.defaultSelected = true
  }
  return (
    <div class="field">
      <label for={id}>{label}</label>
      <select id={id} name={name} onChange={({ currentTarget }) => onChange?.(currentTarget.value)}>
        {options.map((option) => (
          <option key={option} value={option} ref={option === defaultValue ? preset : undefined}>
            {labels?.[option] ?? (option || 'all')}
          </option>
        ))}
      </select>
    </div>
  )
}
