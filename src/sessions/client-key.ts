// The key of a session: the client id, with a prefix where tenants or users have client ids of their own. U+0001 is not
// allowed in client ids, so no client can choose the key of another tenant's session.
//
//   sensor-1                           no prefix
//   \u0001u/ann\u0001sensor-1            user ann
//   \u0001t/north\u0001sensor-1          tenant north
//   \u0001t/north/u/ann\u0001sensor-1    both

const separator = '\u0001'
const ofTenant = `${separator}t/`

/**
 * The session key of a client.
 * @param tenant a checked name: it has no slash
 */
export function sessionKey(tenant: string | undefined, user: string | undefined, clientId: string): string {
  if (tenant === undefined && user === undefined) return clientId
  const scope = [...(tenant === undefined ? [] : ['t', tenant]), ...(user === undefined ? [] : ['u', user])]
  return `${separator}${scope.join('/')}${separator}${clientId}`
}

/** The tenant in a session key. */
export function tenantOf(key: string): string | undefined {
  if (key.charCodeAt(0) !== 1 || !key.startsWith(ofTenant)) return undefined
  return /^[^/\u0001]*/.exec(key.slice(ofTenant.length))![0]
}

/** The client id in a session key, as the client sends it. */
export function clientIdOf(key: string): string {
  return key.charCodeAt(0) === 1 ? key.slice(key.indexOf(separator, 1) + 1) : key
}

/** The broker gives such an id to a client that sends none. An MQTT 5 client may connect with it again. */
export function isAssignedId(clientId: string): boolean {
  return /^auto-[0-9a-f]{24}$/.test(clientId)
}
