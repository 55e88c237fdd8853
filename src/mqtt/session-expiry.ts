/** Whether a session with this expiry interval is kept forever. MQTT 5 gives the highest value that meaning. */
export function neverExpires(expirySeconds: number): boolean {
  return expirySeconds >= 0xffff_ffff
}

/** Explains a session that an MQTT 5 client has asked to resume, but not to keep [MQTT-3.1.2-23]. */
export const missingExpiry = {
  whileConnected:
    'its session will end at the disconnect although Clean Start is off, because its Session Expiry Interval is missing or 0',
  detail:
    'its session ended at the disconnect although Clean Start was off, because its Session Expiry Interval was missing or 0',
  remedy: 'set the MQTT 5 property Session Expiry Interval in CONNECT, for example to 86400 seconds',
} as const

/** Whether `missingExpiry` applies. In MQTT 3, turning clean session off is enough to keep the session. */
export function lacksExpiry(version: number, cleanStart: boolean, expirySeconds: number): boolean {
  return version === 5 && !cleanStart && expirySeconds === 0
}
