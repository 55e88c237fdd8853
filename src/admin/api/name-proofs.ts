// A certificate or a pre-shared key authenticates by name, so it outlasts a change of password and returns with its user.
// The commands and the dashboard share these warnings.

export const nameProofs = ['certificate', 'psk'] as const
export type NameProof = (typeof nameProofs)[number]

/** The methods of these `auth` sections that authenticate by name. */
export function nameProofsOf(sections: readonly (Partial<Record<NameProof, unknown>> | undefined)[]): NameProof[] {
  return nameProofs.filter((proof) => sections.some((section) => section?.[proof]))
}

/**
 * `listed`: added, imported or enabled. `removed`: by its name, which revokes the certificates that it has used. `pruned`: by an import.
 * `missing`: deleted after it has disappeared from a file.
 */
export type UserChangeKind = 'password' | 'listed' | 'removed' | 'pruned' | 'missing'

const nouns = { certificate: 'certificate', psk: 'pre-shared key' }
const remedies = { certificate: 'run godwit devices revoke ID', psk: 'remove its key from the PSK file' }

/**
 * One sentence on what a change of users leaves open. Undefined: nothing.
 * @param users their names, or their number
 */
export function proofWarning(
  proofs: readonly NameProof[] = [],
  kind: UserChangeKind,
  users: readonly string[] | number,
): string | undefined {
  const count = typeof users === 'number' ? users : users.length
  if (proofs.length === 0 || count === 0) return undefined
  const several = count === 1 ? 'this user' : `any of these ${count.toLocaleString('en-US')} users`
  const who = typeof users !== 'number' && count === 1 ? users[0]! : several
  if (kind === 'removed') {
    const effects = {
      certificate: `the running broker revokes the certificates that the device registry has for ${who}; ban any other with godwit bans add --fingerprint`,
      psk: `a pre-shared key for ${who} authenticates again if the name is re-added; ${remedies.psk}`,
    }
    return proofs.map((proof) => effects[proof]).join('; ')
  }
  const effect = {
    password: 'still authenticates, whatever the password is',
    listed: 'authenticates as that user, unless it is revoked',
    pruned: 'is not revoked, and authenticates again whenever the name is re-added, for example by an import',
    missing:
      'is not revoked, and authenticates if the name is listed again or was only in the password_file of other listeners',
  }[kind]
  const remedy = proofs.map((proof) => remedies[proof]).join(', or ')
  const when = kind === 'pruned' || kind === 'missing' ? ' before you remove the user' : ''
  return `a ${proofs.map((proof) => nouns[proof]).join(' or ')} for ${who} ${effect}; to lock out a stolen device, ${remedy}${when}`
}
