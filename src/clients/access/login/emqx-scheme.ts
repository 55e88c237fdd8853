// The settings of EMQX that say how its users are stored. Every command loads this file, so it imports nothing.

export const emqxAlgorithms = ['plain', 'md5', 'sha', 'sha256', 'sha512', 'bcrypt', 'pbkdf2'] as const
export const saltPositions = ['prefix', 'suffix', 'disable'] as const
/** EMQX also has md4, which OpenSSL 3 does not offer by default. */
export const macFunctions = ['md5', 'ripemd160', 'sha', 'sha224', 'sha256', 'sha384', 'sha512'] as const

/** The superusers of EMQX become members of this group. They bypass no rule. */
export const superusersGroup = 'superusers'

/** `password_hash_algorithm` of EMQX. The length of a PBKDF2 key is that of the hash. */
export interface EmqxScheme {
  readonly algorithm: (typeof emqxAlgorithms)[number]
  readonly saltPosition?: (typeof saltPositions)[number] | undefined
  readonly macFun?: (typeof macFunctions)[number] | undefined
  readonly iterations?: number | undefined
}

/** @param nameOf gives the flag or key of a setting @returns what is missing or has no effect */
export function schemeFault(scheme: EmqxScheme, nameOf: (setting: keyof EmqxScheme) => string): string | undefined {
  const { algorithm } = scheme
  const used = algorithm === 'bcrypt' ? [] : algorithm === 'pbkdf2' ? ['macFun', 'iterations'] : ['saltPosition']
  const chosen = `${nameOf('algorithm')} ${algorithm}`
  for (const setting of ['saltPosition', 'macFun', 'iterations'] as const) {
    const isGiven = scheme[setting] !== undefined
    if (isGiven && !used.includes(setting)) return `${chosen} takes no ${nameOf(setting)}`
    // A wrong default would lock out every device, and EMQX's examples and schema use different ones.
    if (!isGiven && used.includes(setting) && algorithm !== 'plain')
      return `${chosen} needs ${nameOf(setting)}: copy it from password_hash_algorithm in the EMQX configuration`
  }
  return undefined
}

export function usesSalt({ algorithm, saltPosition = 'disable' }: EmqxScheme): boolean {
  return algorithm === 'pbkdf2' || saltPosition !== 'disable'
}

/** The value of `is_superuser`. `seemingly`: it reads as true, but EMQX takes it for false. Undefined: it is no truth value. */
export function superuserFlagOf(value: string): boolean | 'seemingly' | undefined {
  if (value === 'true') return true
  if (/^(true|t|1)$/i.test(value)) return 'seemingly'
  return /^(false|f|0|)$/i.test(value) ? false : undefined
}
