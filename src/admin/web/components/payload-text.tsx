import type { VNode } from 'preact'
import { useState } from 'preact/hooks'
import { type Payload, plainText } from '../explorer/payload.ts'
import { visible } from '../format.ts'

const short = { characters: 500, lines: 6 }

/** A payload with its line breaks. A long one is cut until the user asks for all of it. Bytes are shown in hexadecimal. */
export function PayloadText({
  of: { payload, encoding, isCut: isPartial },
}: {
  of: Payload & { readonly isCut?: boolean }
}): VNode {
  const [showsAll, setShowsAll] = useState(false)
  if (payload === undefined) return <>–</>
  if (payload === '') return <span class="muted">empty</span>
  // The slice is longer than what is shown, and a multiple of 4, as Base64 needs.
  const text = plainText({ payload: showsAll ? payload : payload.slice(0, short.characters + 4), encoding })
  const start = text.slice(0, short.characters).split('\n', short.lines).join('\n')
  const isCut = !showsAll && start.length < text.length
  return (
    <div class="payload">
      {encoding === 'base64' && <span class="muted">hex </span>}
      <code tabIndex={showsAll ? 0 : undefined}>
        {(isCut ? `${start}…` : text).replace(/[^\n\t]+/g, (part, at: number) =>
          visible(text[at + part.length] === '\n' ? part.replace(/\r$/, '') : part, Infinity),
        )}
      </code>{' '}
      {(isCut || showsAll) && (
        <button onClick={() => setShowsAll(!showsAll)}>{showsAll ? 'Show less' : 'Show all'}</button>
      )}
      {isPartial && !isCut && <div class="muted">The broker has kept only this part.</div>}
    </div>
  )
}
