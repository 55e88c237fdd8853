/** What a token file or a person may have. Each scope includes those before it. `public` needs no token. */
export const tokenScopes = ['metrics', 'read', 'inspect', 'command', 'operate', 'admin'] as const
/** `enrol` and `publish` include no other scope. Only a stored token has the groups or filters that they require. */
export const storedScopes = [...tokenScopes, 'enrol', 'publish'] as const
export type Scope = 'public' | (typeof storedScopes)[number]

const ranked: readonly Scope[] = ['public', ...tokenScopes]
const includedBy: Partial<Record<Scope, Scope>> = { enrol: 'admin', publish: 'operate' }

/** Whether a token with the scope `given` may use a route that needs `needed`. */
export function includes(given: Scope, needed: Scope): boolean {
  if (includedBy[given] !== undefined) return needed === given || needed === 'public'
  return ranked.indexOf(given) >= ranked.indexOf(includedBy[needed] ?? needed)
}

/** For messages: `read`, or `enrol or admin`. */
export function neededText(needed: Scope): string {
  return [needed, includedBy[needed] ?? []].flat().join(' or ')
}
