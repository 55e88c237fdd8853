import type { Random } from '../../../base/host.ts'

/** 128 random bits, in characters that need no quoting in a shell, a URL or YAML. */
export function generatePassword(random: Random): string {
  return Buffer.from(random.bytes(16)).toString('hex')
}
