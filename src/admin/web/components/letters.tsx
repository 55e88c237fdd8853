import type { VNode } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import type { ApiRoute } from '../../api/index.ts'
import type { WaitingLetters } from '../../api/stored-messages.ts'
import { call } from '../api.ts'
import { type Payload, readable } from '../explorer/payload.ts'
import { bytesText, plural, visible } from '../format.ts'
import { useScope } from '../login.tsx'
import { type Polled, settled } from '../polling.ts'
import { linkTo } from '../router.ts'
import { PayloadText } from './payload-text.tsx'
import '../styles/letters.css'

interface LinkProps {
  readonly kind: 'queue' | 'stream' | 'output'
  readonly of: WaitingLetters & { readonly name: string }
}

/** How many dead letters of a queue, a stream or an output wait, as a link to them. */
export function LettersLink({ kind, of: { name, waitingLetters = 0, uncountedNodes } }: LinkProps): VNode {
  const count = plural(waitingLetters, 'letter')
  return <a href={linkTo('dead-letters', { [kind]: name })}>{uncountedNodes ? `at least ${count}` : count}</a>
}

/** A larger payload is loaded only on request, as a page has many. */
const loadedBytes = 16 * 1024

interface StoredPayloadProps {
  /** Returns one dead letter or delayed message. */
  readonly route: ApiRoute<{ readonly id: number; readonly node?: string | undefined }, Payload>
  readonly of: { readonly id: number; readonly node: string; readonly bytes?: number | undefined }
}

/** The payload of a message that lists show without it, decoded if its topic has a format. */
export function StoredPayload({ route, of: { id, node, bytes: size } }: StoredPayloadProps): VNode {
  const [{ data, error }, setAnswer] = useState<Polled<Payload>>({})
  const [isRequested, setRequested] = useState(false)
  const isAllowed = useScope('inspect')
  const isWanted = isAllowed && size !== undefined && size > 0 && (isRequested || size <= loadedBytes)
  useEffect(() => {
    if (isWanted) void settled(call(route, { id, node })).then(setAnswer)
  }, [isWanted, id, node])
  if (size === undefined) return <>–</>
  if (size === 0) return <span class="muted">empty</span>
  if (!isAllowed) return <span class="muted">{bytesText(size)}, requires the inspect scope</span>
  if (error !== undefined) return <span class="muted">{visible(error)}</span>
  if (!isWanted) return <button onClick={() => setRequested(true)}>Show {bytesText(size)}</button>
  if (data === undefined) return <span aria-busy="true">Loading…</span>
  return (
    <div class="letter-payload">
      {data.decoded !== undefined && <span class="muted">{data.format} </span>}
      <PayloadText of={readable(data)} />
      {data.decodeError !== undefined && <div class="muted">Not decoded: {visible(data.decodeError)}</div>}
    </div>
  )
}
