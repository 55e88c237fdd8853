/** Whether a session with this expiry interval is kept forever. MQTT 5 gives the highest value that meaning. */
export function neverExpires(expirySeconds: number): boolean {
  return expirySeconds >= 0xffff_ffff
}
