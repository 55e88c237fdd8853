import type { Decoded } from '../../payloads/formats/decoded.ts'

// These limits bound the size of an answer.
const maxDepth = 4
const maxCharacters = 16_384

/** The paths of the fields that are bytes, which JSON cannot tell from texts. Of a list, those within its items. */
export function bytesFieldsOf(payload: Decoded): string[][] {
  const paths = new Map<string, string[]>()
  let characters = 0
  function visit(value: Decoded, path: string[]): void {
    if (typeof value !== 'object' || value === null || Array.isArray(value) || characters > maxCharacters) return
    if (value instanceof Uint8Array) {
      const text = JSON.stringify(path)
      if (!paths.has(text)) characters += text.length
      paths.set(text, path)
    } else if (path.length < maxDepth && !(value instanceof Date))
      for (const [key, inner] of Object.entries(value)) visit(inner, [...path, key])
  }
  for (const item of Array.isArray(payload) ? payload : [payload]) visit(item, [])
  return [...paths.values()]
}
