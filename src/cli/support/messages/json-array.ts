/** Whether a file with this beginning is a JSON array of objects. */
export function isJsonArray(start: string): boolean {
  return /^\s*\[\s*([{\]]|$)/.test(start)
}

/** The texts of the items of a JSON array, which is not parsed as a whole. An incomplete array ends with an invalid item. */
export function* arrayItems(pieces: Iterable<string>): Generator<string, void, void> {
  let depth = 0
  let isInString = false
  let isEscaped = false
  let partial = ''
  for (const piece of pieces) {
    let start = 0
    for (let at = 0; at < piece.length; at++) {
      const character = piece[at]
      if (isInString) {
        isInString = isEscaped || character !== '"'
        isEscaped = !isEscaped && character === '\\'
      } else if (character === '"') isInString = true
      else if (depth === 0 ? character === '[' : depth === 1 && (character === ',' || character === ']')) {
        const item = partial + piece.slice(start, at)
        if (item.trim() !== '') yield item
        depth = character === ']' ? 0 : 1
        partial = ''
        start = at + 1
      } else if (character === '{' || character === '[') depth++
      else if (character === '}' || character === ']') depth--
    }
    partial += piece.slice(start)
  }
  if (depth !== 0) yield `[${partial}`
  else if (partial.trim() !== '') yield partial
}
