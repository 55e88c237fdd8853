import { hash } from 'node:crypto'

/** 128 bits of the SHA-256 of a text, in 22 characters. No client can find a text with the fingerprint of another one. */
export function fingerprint(text: string): string {
  return hash('sha256', text, 'buffer').toString('base64url', 0, 16)
}
