import { attempt } from '../../../base/util/attempt.ts'
import { certificateFacts } from '../../connections/certificate-facts.ts'
import type { Credentials } from '../identity.ts'

// `auth.http.body`: JSON with the placeholders of EMQX in its strings.

/** A value that the client has not sent is empty. */
const placeholders = new Map<string, (client: Credentials) => string | undefined>([
  ['username', ({ username }) => username],
  ['password', ({ password }) => password && Buffer.from(password).toString()],
  ['clientid', ({ clientId }) => clientId],
  ['peerhost', ({ remote }) => remote.replace(/:\d+$/, '').replace(/^\[(.*)\]$/, '$1')],
  ['peerport', ({ remote }) => /:(\d+)$/.exec(remote)?.[1]],
  ['cert_subject', ({ certificate }) => certificateFacts(certificate)?.subject],
  ['cert_common_name', commonNameOf],
])
const placeholder = /\$\{(\w+)\}/g

/** A certificate with several common names has no single one. */
function commonNameOf({ certificate }: Credentials): string | undefined {
  const name = certificate?.authorized ? certificate.subject?.['CN'] : undefined
  return typeof name === 'string' ? name : undefined
}

/** @param template JSON that `bodyFaults` accepts. A placeholder can only be in a string, so an escaped value stays in it. */
export function renderBody(template: string, client: Credentials): string {
  return template.replace(placeholder, (_, name: string) =>
    JSON.stringify(placeholders.get(name)!(client) ?? '').slice(1, -1),
  )
}

/** No message quotes a constant, which may be a secret. */
export function bodyFaults(body: object): [path: string[], message: string][] {
  if (attempt(() => JSON.stringify(body)) === undefined) return [[[], 'must not contain itself']]
  const known = Array.from(placeholders.keys(), (name) => `\${${name}}`).join(', ')
  return [...leavesOf(body, [])].flatMap(([path, value]): [string[], string][] => {
    // A client could otherwise choose the name of a field.
    if (path.some((key) => key.includes('${'))) return [[path, 'a placeholder cannot be the name of a field']]
    if (value === null) return [[path, 'has no value']]
    if (typeof value !== 'string') return []
    const rest = value.replace(placeholder, (all, name: string) => (placeholders.has(name) ? ' ' : all))
    if (!rest.includes('${')) return []
    const unknown = /\$\{[\w.]{1,40}\}/.exec(rest)?.[0] ?? 'the text after "${"'
    return [[path, `${unknown} is not a supported placeholder: use ${known}`]]
  })
}

/** The fields with their placeholders, but without the constants. */
export function bodyShape(template: string): string[] {
  return Array.from(leavesOf(JSON.parse(template), []), ([path, value]) =>
    JSON.stringify([path, String(value).match(placeholder)]),
  ).sort()
}

function* leavesOf(value: unknown, path: string[]): Generator<[string[], unknown], void> {
  if (typeof value !== 'object' || value === null) {
    yield [path, value]
    return
  }
  const entries = Object.entries(value)
  if (entries.length === 0) yield [path, '']
  for (const [key, inner] of entries) yield* leavesOf(inner, [...path, key])
}
