import type { Bytes } from '../../base/host.ts'
import { attempt } from '../../base/util/attempt.ts'
import { malformed } from './problem.ts'

/** The deepest value of any route is at level 6: the name of a user property of a message. */
const maxDepth = 32
/** A parsed value takes up to 30 times its size as text. 1,000 messages at the default limits have 300,000 values. */
const maxValues = 1_000_000
/** Keys take much longer to parse than other values. 1,000 messages have up to 15,000. */
const maxKeys = 50_000
const decoder = new TextDecoder('utf-8', { fatal: true })

/** Parses the body of a request. An empty one is `{}`. @throws AdminProblem */
export function parseBody(body: Bytes): unknown {
  if (body.length === 0) return {}
  checkStructure(body)
  const value = attempt((): unknown => JSON.parse(decoder.decode(body)))
  if (value === undefined) throw malformed('the body is not valid JSON')
  return value
}

const Char = {
  quote: 0x22,
  comma: 0x2c,
  colon: 0x3a,
  openList: 0x5b,
  escape: 0x5c,
  endList: 0x5d,
  openMap: 0x7b,
  endMap: 0x7d,
}

/** Checks the limits before anything is allocated. */
function checkStructure(body: Bytes): void {
  let depth = 0
  let values = 1
  let keys = 0
  for (let at = 0; at < body.length; at++) {
    const char = body[at]
    if (char === Char.quote) at = endOfText(body, at + 1)
    else if (char === Char.colon && ++keys > maxKeys) throw malformed(`the body exceeds ${maxKeys} keys`)
    else if (char === Char.endList || char === Char.endMap) depth--
    else if (char === Char.comma || char === Char.openList || char === Char.openMap) {
      if (char !== Char.comma && ++depth > maxDepth)
        throw malformed(`the body is nested more than ${maxDepth} levels deep`)
      if (++values > maxValues) throw malformed(`the body exceeds ${maxValues} values`)
    }
  }
}

function endOfText(body: Bytes, start: number): number {
  let at = start
  while (at < body.length && body[at] !== Char.quote) at += body[at] === Char.escape ? 2 : 1
  return at
}
