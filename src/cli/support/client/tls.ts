import type { SecureVersion } from 'node:tls'
import { InvalidArgumentError, type Command } from 'commander'
import { flagName } from '../../../admin/api/units.ts'

/** The values of `tlsFlags`, by commander's names. */
export interface TlsFlags {
  readonly cafile?: string
  readonly capath?: string
  readonly tlsUseOsCerts?: true
  readonly cert?: string
  readonly key?: string
  readonly insecure?: true
  readonly tlsVersion?: SecureVersion
  readonly ciphers?: string
  readonly tlsAlpn?: string
  readonly tlsKeylog?: string
  /** False after --no-tls. */
  readonly tls: boolean
}

export function tlsFlags(command: Command): Command {
  return command
    .optionsGroup('TLS:')
    .option('--cafile <file>', 'file of trusted certificate authority (CA) certificates (PEM); enables TLS')
    .option('--capath <directory>', 'directory of trusted CA certificates (PEM); enables TLS')
    .option('--tls-use-os-certs', "trust the system's CA certificates; enables TLS")
    .option('--cert <file>', 'client certificate for mutual TLS (PEM); enables TLS')
    .option('--key <file>', 'private key of the client certificate (PEM)')
    .option('--insecure', 'do not verify that the server certificate matches the host name')
    .option('--tls-version <version>', 'minimum TLS version to accept: tlsv1.3, tlsv1.2 or tlsv1.1', tlsVersion)
    .option('--ciphers <list>', 'ciphers to offer, in OpenSSL format')
    .option('--tls-alpn <protocol>', 'ALPN protocol to request, for a port that serves several protocols')
    .option('--tls-keylog <file>', 'append TLS session keys to this file, for decrypting traffic in Wireshark')
    .option('--no-tls', 'do not use TLS, even with port 8883 or an mqtts URL')
}

/** Whether the flags ask for TLS without a URL that does. */
export function wantsTls({ cafile, capath, cert, tlsUseOsCerts }: TlsFlags): boolean {
  return (cafile ?? capath ?? cert ?? tlsUseOsCerts) !== undefined
}

/** The first flag that only makes sense with TLS. */
export function tlsFlagOf(flags: TlsFlags): string | undefined {
  const given = names.find((name) => flags[name] !== undefined)
  return given && `--${flagName(given)}`
}
const names = [
  ...(['cafile', 'capath', 'tlsUseOsCerts', 'cert', 'key', 'insecure'] as const),
  ...(['tlsVersion', 'ciphers', 'tlsAlpn', 'tlsKeylog'] as const),
]

function tlsVersion(text: string): SecureVersion {
  const version = (['TLSv1.3', 'TLSv1.2', 'TLSv1.1'] as const).find((one) => one.toLowerCase() === text.toLowerCase())
  if (!version) throw new InvalidArgumentError('It must be tlsv1.3, tlsv1.2 or tlsv1.1.')
  return version
}
