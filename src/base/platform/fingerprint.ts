import { hash } from 'node:crypto'
import { ownText } from '../message/own-text.ts'

/** Reused, because a new buffer for each result would take as long as the hash. */
const scratch = Buffer.alloc(16)

/** 128 bits of the SHA-256 of a text, in 22 characters. No client can find a text with the fingerprint of another one. */
export function fingerprint(text: string): string {
  scratch.write(hash('sha256', text, 'binary'), 'latin1')
  return scratch.toString('base64url')
}

/** Stands for a text of any length as a key in memory. A hash has 64 characters, so it equals no text that is kept as it is. */
export function shortKey(text: string): string {
  return text.length < 64 ? ownText(text) : hash('sha256', text, 'hex')
}
