import { parseNetwork } from '../../clients/connections/address.ts'

export const networkShape = 'must be an address like 10.0.0.1, or a network like 10.0.0.0/8'

export function isNetwork(text: string): boolean {
  // Without a zone, and without leading zeros in the length.
  return !/%|\/0\d/.test(text) && parseNetwork(text) !== undefined
}
