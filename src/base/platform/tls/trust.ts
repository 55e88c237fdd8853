import { readdirSync, readFileSync, statSync } from 'node:fs'
import { delimiter, join } from 'node:path'
import * as tls from 'node:tls'
import { attempt } from '../../util/attempt.ts'

// The authorities of connections that name none. Node.js alone trusts only the list that it was built with.
//
//   SSL_CERT_FILE, or the bundle of the distribution ─┐
//   SSL_CERT_DIR, or /etc/ssl/certs                  ─┼─ system ─┬─▶ trustingContext
//   the key store of macOS or Windows                ─┘          │
//   the list of Node.js, and NODE_EXTRA_CA_CERTS ────────────────┘

type Variables = Readonly<Record<string, string | undefined>>

const bundles = [
  '/etc/ssl/certs/ca-certificates.crt',
  '/etc/pki/tls/certs/ca-bundle.crt',
  '/etc/ssl/ca-bundle.pem',
  '/etc/ssl/cert.pem',
]
const systemFolder = '/etc/ssl/certs'
/** The names that `openssl rehash` gives. Other files in the system's folder are not trusted by OpenSSL either. */
const hashedName = /^[0-9a-f]{8}\.\d+$/
export const certificates =
  /-----BEGIN (?:TRUSTED |X509 )?CERTIFICATE-----[^-]+-----END (?:TRUSTED |X509 )?CERTIFICATE-----/g
const maxFileBytes = 16_777_216
const maxContexts = 32

/** Loading some hundred authorities takes tens of milliseconds, which is too long for each connection. */
const contexts = new Map<string, tls.SecureContext>()

/**
 * A context for a client that trusts the authorities of the system and of Node.js, and those in `options.ca`.
 * Changes of the system's store apply to the next call. @throws as `createSecureContext`
 */
export function trustingContext(options: tls.SecureContextOptions, env: Variables = process.env): tls.SecureContext {
  const key = JSON.stringify([options, versionOf(env)])
  const known = contexts.get(key)
  if (known) return known
  const store = new CertificateFiles()
  const trusted = unique([...tls.getCACertificates('default'), ...systemAuthorities(env, store)])
  const ca = [...[options.ca ?? []].flat(), ...trusted]
  const context = tls.createSecureContext({ ...options, ca })
  if (contexts.size === maxContexts) contexts.delete(contexts.keys().next().value!)
  if (store.isComplete) contexts.set(key, context)
  return context
}

/** The authorities of the system as PEM texts, where OpenSSL finds them. */
export function systemAuthorities(env: Variables, store = new CertificateFiles()): string[] {
  const [file, folders] = [env['SSL_CERT_FILE'], namedFolders(env)]
  const bundle = file || bundles.find((one) => statOf(one))
  const hasKeyStore = process.platform === 'darwin' || process.platform === 'win32'
  return unique([
    ...(bundle ? store.inFile(bundle) : []),
    ...(folders?.flatMap((folder) => store.inFolder(folder)) ?? store.inFolder(systemFolder, hashedName)),
    ...(hasKeyStore ? tls.getCACertificates('system') : []),
  ])
}

/** Reads certificates. As in OpenSSL, files that are missing or contain none are skipped. */
export class CertificateFiles {
  /** False after a failure that may pass, such as a lack of file descriptors. */
  isComplete = true

  inFile(path: string): string[] {
    const stats = statOf(path)
    if (!stats?.isFile() || stats.size > maxFileBytes) return []
    return this.#read(() => readFileSync(path, 'latin1'))?.match(certificates) ?? []
  }

  inFolder(path: string, names = /./): string[] {
    const found = this.#read(() => readdirSync(path))?.filter((name) => names.test(name)) ?? []
    return unique(found.flatMap((name) => this.inFile(join(path, name))))
  }

  #read<T>(read: () => T): T | undefined {
    try {
      return read()
    } catch (error) {
      if (!['ENOENT', 'ENOTDIR', 'EACCES'].includes((error as NodeJS.ErrnoException).code!)) this.isComplete = false
      return undefined
    }
  }
}

function namedFolders(env: Variables): string[] | undefined {
  return env['SSL_CERT_DIR'] ? env['SSL_CERT_DIR'].split(delimiter).filter((folder) => folder !== '') : undefined
}

/** Changes when a bundle is written, or a folder gains or loses a file. */
function versionOf(env: Variables): unknown {
  const files = env['SSL_CERT_FILE'] ? [env['SSL_CERT_FILE']] : bundles
  return [...files, ...(namedFolders(env) ?? [systemFolder])].map((path) => {
    const stats = statOf(path)
    return [path, stats?.ino, stats?.size, stats?.ctimeMs]
  })
}

function statOf(path: string) {
  return attempt(() => statSync(path, { throwIfNoEntry: false }))
}

/** The sources overlap, and break their lines differently. */
function unique(pems: readonly string[]): string[] {
  return [...new Map(pems.map((pem) => [pem.replace(/\s/g, ''), pem])).values()]
}
