import { useLayoutEffect, useState } from 'preact/hooks'
import { type Query, withQuery } from './api.ts'

export interface PageProps {
  readonly query: Readonly<Record<string, string | undefined>>
}

/** Names are always in the query, as they may contain any character: `#/client?id=a%2Fb`. */
export function linkTo(page: string, query: Query = {}): string {
  return withQuery(`#/${page}`, query)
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
