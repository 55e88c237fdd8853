import { isLoopback } from '../../util/host-port.ts'

/**
 * The `sslmode` of a URL without one. libpq's `prefer` lets anybody on the network pose as the database, so it is only for this machine.
 * @param hosts names, addresses, or the paths of Unix sockets, of which the default one is empty
 */
export function defaultSslMode(hosts: readonly string[], sslrootcert: string | undefined): 'prefer' | 'verify-full' {
  const isLocal = hosts.every((host) => host === '' || host.startsWith('/') || isLoopback(host))
  return isLocal && sslrootcert !== 'system' ? 'prefer' : 'verify-full'
}

/** Adds the remedy to the message of a server that `verify-full` does not accept. */
export function withSslRemedy(message: string, sslmode: string | undefined): string {
  if (sslmode !== 'verify-full') return message
  if (/does not support (SSL|secure)/i.test(message))
    return `${message}. Enable TLS on the database, or add sslmode=disable to its URL if you trust the network`
  if (/altnames/i.test(message)) return `${message}. Use a host name from the certificate in the database URL`
  return /self.signed|unable to (verify|get local issuer)/i.test(message)
    ? `${message}. Add sslrootcert=FILE with the database's CA to its URL, or sslmode=require to skip the verification`
    : message
}
