import type { Scope } from '../api/scopes.ts'
import { openToken, tokenFileOf } from '../../base/platform/files/admin-files.ts'

export interface AdminToken {
  readonly secret: string
  readonly scope: Scope
  /** The name of its file, for the audit log. */
  readonly name?: string
}

export interface TokenFiles {
  /** Undefined: `admin-token` in the data directory. */
  readonly tokenFile: string | undefined
  /** Replaces `tokenFile` for the test broker, which has no files. */
  readonly secret?: string
  readonly tokens?: readonly { readonly file: string; readonly scope: Scope }[] | undefined
  /** Undefined without a data directory; then `tokenFile` is required. */
  readonly data: string | undefined
}

/** Reads the tokens, and creates the missing files. The first token is that of `tokenFile`. @throws AdminTokenError */
export function openTokens({ tokenFile, secret, tokens = [], data }: TokenFiles): readonly AdminToken[] {
  if (secret !== undefined) return [{ secret, scope: 'admin' }]
  const files = [{ file: tokenFile ?? tokenFileOf(data!), scope: 'admin' as const }, ...tokens]
  return files.map(({ file, scope }) => ({ secret: openToken(file), scope, name: file.split(/[/\\]/).at(-1)! }))
}
