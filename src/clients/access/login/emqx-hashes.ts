import type { Bytes } from '../../../base/host.ts'
import { digests } from '../../../base/platform/passwords/digests.ts'
import { type EmqxScheme, usesSalt } from './emqx-scheme.ts'
import { digestBytes, emqxHashText } from './hash-formats.ts'
import { parseHash, type PasswordHash } from './password-hash.ts'

// EMQX keeps a hash in hexadecimal and its salt as text in two fields. Only its configuration says how they were made.

/** @returns an error text that does not contain the hash */
export function emqxHash(scheme: EmqxScheme, stored: string, givenSalt: Bytes): PasswordHash | string {
  const { algorithm, saltPosition, macFun, iterations } = scheme
  const salt = usesSalt(scheme) ? givenSalt : new Uint8Array()
  const position = saltPosition === 'suffix' ? 'suffix' : 'prefix'
  if (algorithm === 'plain')
    return parseHash(emqxHashText('sha256', position, salt, digests.sha256(Buffer.from(stored))))
  const text = stored.trim()
  if (algorithm === 'bcrypt') return text.startsWith('$2') ? parseHash(text) : 'is not a bcrypt hash'
  if (!/^([\da-f]{2})+$/i.test(text)) return `is not a ${algorithm} hash in hexadecimal`
  const hash = Buffer.from(text, 'hex')
  const name = algorithm === 'pbkdf2' ? macFun! : algorithm
  const digest = name === 'sha' ? 'sha1' : name
  if (algorithm === 'pbkdf2') return parseHash(emqxHashText(digest, iterations!, salt, hash))
  if (hash.length === digestBytes[digest]) return parseHash(emqxHashText(digest, position, salt, hash))
  return `has ${text.length} digits, but a ${algorithm} hash has ${2 * digestBytes[digest]}`
}
