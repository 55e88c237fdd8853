// The commands use this file too, so it imports nothing.

export const deviceStates = ['active', 'silent', 'refused', 'never-seen'] as const
export type DeviceState = (typeof deviceStates)[number]

/** Limits of the attributes of one device or user. */
export const attributeLimits = { count: 32, nameChars: 64, valueChars: 256 } as const

/** What has accepted a connection. `other`: a token, an HTTP service or a hook, or the client is anonymous. */
export const authenticationMethods = ['certificate', 'psk', 'password', 'other'] as const
export type AuthenticationMethod = (typeof authenticationMethods)[number]
