import { plainSettings } from '../api/destination-settings.ts'
import { paths, type RouteAddress } from '../api/paths.ts'
import { withKnownSpellings } from './spellings.ts'

/** Without this field in a request, 0.4.0 refuses to answer with a page that has ended at its size limit. */
export const shortPagesField = { takesShortPages: true } as const

/**
 * The body of a request for another node, with sizes, times and keys as 0.4.0 spells them.
 * @param parsed gives the body, which the route has checked
 * @returns undefined: the body stays as it is
 */
export function respelledBody({ method, path }: RouteAddress, parsed: () => unknown): object | undefined {
  const isAnyOf = (...routes: RouteAddress[]): boolean =>
    routes.some((route) => route.method === method && route.path === path)
  if (isAnyOf(paths.queues.set, paths.streams.set)) return plainSettings(parsed() as object)
  if (!isAnyOf(paths.storedOutputs.create, paths.storedOutputs.update)) return undefined
  const body = parsed() as { readonly definition: object }
  return { ...body, definition: withKnownSpellings(body.definition) }
}
