import type { Random } from '../../../base/host.ts'

/** 128 random bits, in characters that need no quoting in a shell, a URL or YAML. */
export function generatePassword(random: Random): string {
  return Buffer.from(random.bytes(16)).toString('hex')
}

/** Whether a text has the format of `generatePassword`. Only such a password may be stored with a fast hash. */
export function isGeneratedPassword(text = ''): boolean {
  return /^[0-9a-f]{32}$/.test(text)
}
