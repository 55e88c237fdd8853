import type { VNode } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import { api } from '../../api/index.ts'
import type { DeadLetterItem, WaitingLetters } from '../../api/stored-messages.ts'
import { call } from '../api.ts'
import { type Payload, plainText, readable } from '../explorer/payload.ts'
import { bytesText, plural, visible } from '../format.ts'
import { useScope } from '../login.tsx'
import type { Polled } from '../polling.ts'
import { linkTo } from '../router.ts'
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
const shortCharacters = 200
const mostCharacters = 65_536

/** The payload of a dead letter, decoded if its topic has a format. */
export function LetterPayload({ letter: { id, node, bytes: size } }: { letter: DeadLetterItem }): VNode {
  const [{ data, error }, setAnswer] = useState<Polled<Payload>>({})
  const [showsAll, setShowsAll] = useState(false)
  const isAllowed = useScope('inspect')
  const isWanted = isAllowed && size !== undefined && size > 0 && (showsAll || size <= loadedBytes)
  useEffect(() => {
    if (!isWanted) return
    call(api.deadLetters.show, { id, node }).then(
      (data) => setAnswer({ data }),
      ({ message }: Error) => setAnswer({ error: message }),
    )
  }, [isWanted, id, node])
  if (size === undefined) return <>–</>
  if (size === 0) return <span class="muted">empty</span>
  if (!isAllowed) return <span class="muted">{bytesText(size)}, requires the inspect scope</span>
  if (error !== undefined) return <span class="muted">{visible(error)}</span>
  if (!isWanted) return <button onClick={() => setShowsAll(true)}>Show {bytesText(size)}</button>
  if (data === undefined) return <span aria-busy="true">Loading…</span>
  const { payload = '', encoding } = readable(data)
  // The slice is longer than what is shown, so that the cut is marked, and a multiple of 4, as Base64 needs.
  const text = plainText({ payload: payload.slice(0, mostCharacters + 4), encoding }).replace(/\r?\n[ \t]*/g, ' ')
  const label = encoding === 'base64' ? 'hex' : data.decoded === undefined ? undefined : data.format
  return (
    <div class="letter-payload">
      {label !== undefined && <span class="muted">{label} </span>}
      <code>{visible(text, showsAll ? mostCharacters : shortCharacters)}</code>{' '}
      {!showsAll && text.length > shortCharacters && <button onClick={() => setShowsAll(true)}>Show more</button>}
      {data.decodeError !== undefined && <div class="muted">Not decoded: {visible(data.decodeError)}</div>}
    </div>
  )
}
