import type { ComponentChildren, VNode } from 'preact'
import { useLayoutEffect, useRef, useState } from 'preact/hooks'
import { destinationName, number, visible, words } from '../format.ts'
import { type Labels, withLabels } from '../labels.ts'
import type { Polled } from '../polling.ts'
import { linkTo } from '../router.ts'

export interface Parent {
  readonly children?: ComponentChildren
}

/** Formats numbers, flags, texts of clients and missing values. */
export function shown(value: ComponentChildren): ComponentChildren {
  if (value === undefined || value === '') return '–'
  if (typeof value === 'boolean') return value ? 'yes' : 'no'
  if (typeof value === 'number') return number(value)
  return typeof value === 'string' ? visible(value) : value
}

/** A broker without a cluster has no node name that is worth showing. */
export function isOnlyNode(label: string, value: ComponentChildren): boolean {
  return label === 'Node' && value === 'alone'
}

export function Card({ title, actions, children }: Parent & { title: string; actions?: ComponentChildren }): VNode {
  return (
    <section class="card" aria-label={visible(title)}>
      <div class="card-head">
        <h2>{visible(title)}</h2>
        {actions}
      </div>
      {children}
    </section>
  )
}

export function Facts({ of, large }: { of: Readonly<Record<string, ComponentChildren>>; large?: boolean }): VNode {
  return (
    <dl class={large ? 'figures' : 'facts'}>
      {Object.entries(of)
        .filter(([name, value]) => !isOnlyNode(name, value) && !(name === 'Tenant' && value === undefined))
        .map(([name, value]) => (
          <div key={name}>
            <dt>{name}</dt>
            <dd>{shown(value)}</dd>
          </div>
        ))}
    </dl>
  )
}

const tones = {
  good: 'online ok yes alive serving active connected allow allowed replicating accepted running succeeded in-sync'.split(
    ' ',
  ),
  warn: 'silent waits queued suspect draining copying taken-over limit connecting retrying paused removed degraded partial dead-letter unconfirmed'.split(
    ' ',
  ),
  bad: 'no dead evicted full refused dropped deny denied unreachable fenced blocked failed stopped stuck'.split(' '),
}

export function Badge({ state, count }: { state: string; count?: number }): VNode {
  const [tone = ''] = Object.entries(tones).find(([, states]) => states.includes(state)) ?? []
  return <span class={`badge ${tone}`}>{count === undefined ? words(state) : `${number(count)} ${words(state)}`}</span>
}

/** The states that occur, each with its count. */
export function Badges<State extends string>({
  states,
  counts,
}: {
  states: readonly State[]
  counts: Record<NoInfer<State>, number>
}): VNode {
  return (
    <span class="badges">
      {states.map((state) => counts[state] > 0 && <Badge key={state} state={state} count={counts[state]} />)}
    </span>
  )
}

export function Notices({ tone = 'warn', texts }: { tone?: 'good' | 'warn'; texts: readonly string[] }): VNode {
  return (
    <>
      {texts.map((text) => (
        <p class={`notice ${tone}`}>{visible(text)}</p>
      ))}
    </>
  )
}

export function Code({ text }: { text: string | undefined }): VNode {
  return <code>{shown(text)}</code>
}

const destination = /^(?:\$share\/[^/]+\/)?\$(queue|stream|output)\/([\w.@~-]+)$/

/** Queues, streams and outputs appear in lists of clients, and have pages of their own. */
export function ClientLink({ client, tenant, user }: { client: string; tenant?: string; user?: string }): VNode {
  const [, kind, name] = destination.exec(client.replace(/:\d+(?=@|$)/, '')) ?? []
  const href = kind ? linkTo(kind, { name }) : linkTo('client', { id: client, tenant, user })
  return client === '' ? <>–</> : <a href={href}>{visible(kind ? destinationName(client) : client, 120)}</a>
}

export function TopicLink({ topic, tenant }: { topic: string | undefined; tenant?: string }): VNode {
  if (!topic) return <>–</>
  return (
    <a href={linkTo('topic', { name: tenant === undefined ? topic : `$tenant/${tenant}/${topic}` })}>
      <Code text={topic} />
    </a>
  )
}

/** An error, which names fields by their labels. */
export function Problem({ text }: { text: string | undefined }): VNode | null {
  const notice = useRef<HTMLParagraphElement>(null)
  const [labels, setLabels] = useState<Labels>(new Map())
  useLayoutEffect(() => {
    if (notice.current) setLabels(labelsAround(notice.current))
  }, [text])
  return text === undefined ? null : (
    <p ref={notice} class="notice bad" role="alert">
      {visible(withLabels(text, labels), 2000)}
    </p>
  )
}

/** The labels in the element's dialog, or else on its page, where those of its own card take precedence. */
function labelsAround(element: Element): Labels {
  const dialog = element.closest('dialog')
  const areas = dialog ? [dialog] : [element.closest('main'), element.closest('section')]
  const fields = areas.flatMap((area) => [...(area?.querySelectorAll<HTMLInputElement>('[name]') ?? [])])
  return new Map(
    fields.flatMap(({ name, labels, dataset }) =>
      labels?.[0] ? [[dataset.field ?? name, labels[0].textContent]] : [],
    ),
  )
}

export function Unreachable({ nodes = [] }: { nodes?: readonly string[] }): VNode | null {
  return nodes.length === 0 ? null : (
    <p class="notice warn">
      Results are incomplete. No response from {nodes.length === 1 ? 'node' : 'nodes'} {nodes.join(', ')}.
    </p>
  )
}

export function Empty({ children }: Parent): VNode {
  return <p class="empty">{children}</p>
}

/** Shows the answer of a request, or why there is none. */
export function Loaded<Data extends object>({
  from,
  children,
}: {
  from: Polled<Data>
  children: (data: Data) => ComponentChildren
}): VNode {
  const { data, error } = from
  if (error !== undefined) return <Problem text={error} />
  if (data === undefined)
    return (
      <p class="empty" aria-busy="true">
        Loading…
      </p>
    )
  return (
    <>
      <Unreachable nodes={(data as { unreachable?: string[] }).unreachable} />
      {children(data)}
    </>
  )
}
