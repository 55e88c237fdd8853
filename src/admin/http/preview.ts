import { expectationOf, type Impact, impactSentences } from '../api/impact.ts'
import { plural } from '../api/units.ts'
import { AdminProblem, malformed } from './problem.ts'

/** The query parameters that all destructive routes share; see `api/impact.ts`. */
export const previewParameters = [
  {
    name: 'preview',
    in: 'query',
    description: 'Changes nothing, and responds with `impact`: the counts of what the request would affect.',
    schema: { type: 'boolean', enum: [true] },
  },
  {
    name: 'expect',
    in: 'query',
    description:
      'The counts above 0 from a preview, such as `clients:1,sessions:1`. If they have changed, the request changes nothing, and fails with 409 `changed` and the new `impact`.',
    schema: { type: 'string' },
  },
] as const

/** Removes these parameters from a query. Undefined: it has neither. @throws AdminProblem */
export function takePreview(query: URLSearchParams): { readonly expected?: string } | undefined {
  const [previews, expectations] = [query.getAll('preview'), query.getAll('expect')]
  if (previews.length + expectations.length === 0) return undefined
  if (previews.length + expectations.length > 1) throw malformed('specify either preview or expect, and only once')
  const [expected] = expectations
  if (expected === undefined && previews[0] !== 'true') throw malformed('preview: must be true, or omitted')
  const counts = expected ? expected.split(',') : []
  if (!counts.every((count) => /^[a-zA-Z]{1,40}:\d{1,16}$/.test(count)))
    throw malformed('expect: must be counts such as clients:1,sessions:1')
  query.delete('preview')
  query.delete('expect')
  if (expected === undefined) return {}
  const pairs = counts.map((count) => count.split(':')).map(([kind, count]) => [kind, Number(count)])
  return { expected: expectationOf(Object.fromEntries(pairs) as Impact) }
}

/** @throws AdminProblem unless the impact is the expected one */
export function checkImpact(impact: Impact, expected: string): void {
  if (expectationOf(impact) === expected) return
  const detail = `nothing was changed, because the state has changed since the preview. ${impactSentences(impact, plural).join(' ')}`
  throw new AdminProblem(409, 'changed', detail, {}, { impact })
}
