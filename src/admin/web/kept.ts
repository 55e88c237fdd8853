// State that survives a visit to another page. It is in memory only, so a reload or a logout discards it.

import { useState } from 'preact/hooks'
import { loggedOut } from './api.ts'

const mostPages = 100

/** By the address of the page, the least recently used first. */
const pages = new Map<string, Map<string, unknown>>()
addEventListener(loggedOut, () => pages.clear())

/** The values of the current page, by name. */
export function keptValues(): Map<string, unknown> {
  const values = pages.get(location.hash) ?? new Map<string, unknown>()
  pages.delete(location.hash)
  pages.set(location.hash, values)
  if (pages.size > mostPages) pages.delete(pages.keys().next().value!)
  return values
}

/** Like `useState`, but the value returns with its page. @param name unique within the page */
export function useKept<Value>(name: string, initial: Value): [Value, (value: Value) => void] {
  const [values] = useState(keptValues)
  const [value, setValue] = useState(values.has(name) ? (values.get(name) as Value) : initial)
  const change = (next: Value): void => {
    values.set(name, next)
    setValue(next)
  }
  return [value, change]
}
