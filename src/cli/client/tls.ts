import { existsSync, readdirSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as tls from 'node:tls'
import { InvalidArgumentError, type Command } from 'commander'
import { flagName } from '../../api/units.ts'
import { faultText } from '../../config/files.ts'
import { attempt } from '../../platform/attempt.ts'
import { definedOnly } from '../../platform/defined-only.ts'
import { readText } from '../../platform/files/read-file.ts'
import { isEncrypted } from '../../platform/tls/contexts.ts'
import { tlsErrorText } from '../../platform/tls/error-text.ts'
import { CliError, Exit, usageError, type Io } from '../io.ts'
import { readFile, readWith } from '../read-file.ts'

/** The values of `tlsFlags`, by commander's names. */
export interface TlsFlags {
  readonly cafile?: string
  readonly capath?: string
  readonly tlsUseOsCerts?: true
  readonly cert?: string
  readonly key?: string
  readonly insecure?: true
  readonly tlsVersion?: tls.SecureVersion
  readonly ciphers?: string
  readonly tlsAlpn?: string
  readonly tlsKeylog?: string
  /** False after --no-tls. */
  readonly tls: boolean
}

export function tlsFlags(command: Command): Command {
  return command
    .optionsGroup('TLS:')
    .option('--cafile <file>', 'certificates of trusted authorities (PEM); turns TLS on')
    .option('--capath <folder>', 'folder with certificates of trusted authorities (PEM); turns TLS on')
    .option('--tls-use-os-certs', 'trust the authorities that this system trusts; turns TLS on')
    .option('--cert <file>', 'client certificate (PEM); turns TLS on')
    .option('--key <file>', 'private key of the client certificate (PEM)')
    .option('--insecure', 'do not check that the certificate is for this host')
    .option('--tls-version <version>', 'oldest TLS version to accept: tlsv1.3, tlsv1.2 or tlsv1.1', tlsVersion)
    .option('--ciphers <list>', 'ciphers to offer, as OpenSSL writes them')
    .option('--tls-alpn <protocol>', 'protocol to ask for, of a port with several (ALPN)')
    .option('--tls-keylog <file>', 'add the session keys to this file, with which Wireshark decrypts the traffic')
    .option('--no-tls', 'do not use TLS, also with port 8883 or a URL with mqtts')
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

/** Reads the files that the flags name. @throws CliError when they cannot be used */
export function tlsOptions(flags: TlsFlags, env: Io['env']): tls.ConnectionOptions {
  const { cafile, capath, tlsUseOsCerts, cert, key, insecure, ciphers, tlsAlpn, tlsKeylog } = flags
  if ((cert === undefined) !== (key === undefined)) throw usageError('--cert and --key go together')
  if (ciphers !== undefined) checkCiphers(ciphers)
  if (tlsKeylog !== undefined) checkWritable(tlsKeylog)
  const authorities = [
    ...(cafile === undefined ? [] : [readFile(cafile)]),
    ...(capath === undefined ? [] : certificatesIn(capath)),
    ...(tlsUseOsCerts ? systemCertificates(env) : []),
  ]
  const files = {
    ...(authorities.length > 0 && { ca: authorities }),
    ...(cert !== undefined && { cert: readFile(cert) }),
    ...(key !== undefined && { key: readKey(key) }),
  }
  try {
    tls.createSecureContext(files)
  } catch (error) {
    throw new CliError(Exit.failure, `--cafile, --cert or --key cannot be used: ${tlsErrorText(error as Error)}`)
  }
  return {
    ...files,
    // As in Mosquitto, newer versions stay possible.
    ...definedOnly({ minVersion: flags.tlsVersion, ciphers }),
    ...(tlsAlpn !== undefined && { ALPNProtocols: [tlsAlpn] }),
    // The chain is still checked, as in mosquitto_pub 2.0.
    ...(insecure && { checkServerIdentity: () => undefined }),
  }
}

function tlsVersion(text: string): tls.SecureVersion {
  const version = versions.get(text.toLowerCase())
  if (!version) throw new InvalidArgumentError('It is tlsv1.3, tlsv1.2 or tlsv1.1.')
  return version
}
const versions = new Map<string, tls.SecureVersion>([
  ['tlsv1.3', 'TLSv1.3'],
  ['tlsv1.2', 'TLSv1.2'],
  ['tlsv1.1', 'TLSv1.1'],
])

function checkCiphers(ciphers: string): void {
  try {
    tls.createSecureContext({ ciphers })
  } catch (error) {
    throw usageError(`--ciphers ${ciphers}: ${tlsErrorText(error as Error)}`)
  }
}

function checkWritable(file: string): void {
  try {
    // Only the owner may read the file, because its keys decrypt the traffic.
    writeFileSync(file, '', { flag: 'a', mode: 0o600 })
  } catch (error) {
    throw new CliError(Exit.failure, `cannot write ${file}: ${faultText(error)}`)
  }
}

function readKey(file: string): string {
  const pem = readFile(file)
  if (isEncrypted({ file, pem }))
    throw new CliError(Exit.failure, `${file} is encrypted: --key needs a key without a passphrase`)
  return pem
}

/** The certificates in a folder. OpenSSL links each file a second time, by the hash of its name. */
function certificatesIn(folder: string): readonly string[] {
  const found = new Set<string>()
  for (const name of readWith(folder, (path) => readdirSync(path)))
    for (const [certificate] of textOf(join(folder, name)).matchAll(certificates)) found.add(certificate)
  if (found.size === 0) throw new CliError(Exit.failure, `there are no certificates in PEM format in ${folder}`)
  return [...found]
}

/** Empty for entries that contain no usable certificates: binary and unreadable files, folders, pipes and dangling links. */
function textOf(file: string): string {
  const stat = attempt(() => statSync(file))
  return stat?.isFile() && stat.size <= largestCertificateFile ? (attempt(() => readText(file)) ?? '') : ''
}
const certificates = /-----BEGIN (?:TRUSTED |X509 )?CERTIFICATE-----[^-]+-----END (?:TRUSTED |X509 )?CERTIFICATE-----/g
const largestCertificateFile = 4_194_304

function systemCertificates(env: Io['env']): readonly string[] {
  const named = env['SSL_CERT_FILE']
  if (named) return [readFile(named)]
  // Since Node 22.15.
  const { getCACertificates } = tls as { getCACertificates?: (type: 'system') => string[] }
  if (getCACertificates) return getCACertificates('system')
  const file = systemFiles.find((one) => existsSync(one))
  if (file === undefined)
    throw new CliError(Exit.failure, 'cannot find the certificates of this system: name them with --cafile or --capath')
  return [readFile(file)]
}
const systemFiles = [
  '/etc/ssl/certs/ca-certificates.crt',
  '/etc/pki/tls/certs/ca-bundle.crt',
  '/etc/ssl/ca-bundle.pem',
  '/etc/ssl/cert.pem',
]
