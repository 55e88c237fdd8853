import type { VNode } from 'preact'
import { useLayoutEffect, useState } from 'preact/hooks'

type PageQuery = Readonly<Record<string, string | undefined>>

export interface PageProps {
  readonly query: PageQuery
}

export type PageView = (props: PageProps) => VNode

/** Names are always in the query, as they may contain any character: `#/client?id=a%2Fb`. */
export function linkTo(page: string, query: PageQuery = {}): string {
  const given = Object.entries(query).filter(([, value]) => value !== undefined && value !== '')
  const text = given.map(([name, value]) => `${name}=${encodeURIComponent(String(value))}`).join('&')
  return text === '' ? `#/${page}` : `#/${page}?${text}`
}

/** Resolves when the previous page makes no more requests. */
export function goTo(link: string): Promise<void> {
  if (location.hash === link) return Promise.resolve()
  location.hash = link
  return new Promise((resolve) => addEventListener('hashchange', () => setTimeout(resolve), { once: true }))
}

export function useRoute(): PageProps & { readonly page: string; readonly hash: string } {
  const [hash, setHash] = useState(location.hash)
  useLayoutEffect(() => {
    const update = (): void => setHash(location.hash)
    addEventListener('hashchange', update)
    return () => removeEventListener('hashchange', update)
  }, [])
  const [, page = '', search = ''] = /^#\/([^?]*)(.*)$/.exec(hash) ?? []
  return { hash, page, query: Object.fromEntries(new URLSearchParams(search)) }
}
