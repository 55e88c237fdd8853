import { readdirSync, writeFileSync } from 'node:fs'
import * as tls from 'node:tls'
import { faultText } from '../../../node/config/files.ts'
import { definedOnly } from '../../../base/util/defined-only.ts'
import { isEncrypted } from '../../../base/platform/tls/contexts.ts'
import { tlsErrorText } from '../../../base/platform/tls/error-text.ts'
import { CertificateFiles, systemAuthorities, trustingContext } from '../../../base/platform/tls/trust.ts'
import { CliError, Exit, usageError, type Io } from '../io.ts'
import { readFile, readWith } from '../read-file.ts'
import type { TlsFlags } from './tls.ts'

/** Reads the files that the flags name. @throws CliError when they cannot be used */
export function tlsOptions(flags: TlsFlags, env: Io['env']): tls.ConnectionOptions {
  const { cafile, capath, tlsUseOsCerts, cert, key, insecure, ciphers, tlsAlpn, tlsKeylog } = flags
  if ((cert === undefined) !== (key === undefined)) throw usageError('--cert and --key must be used together')
  if (ciphers !== undefined) checkCiphers(ciphers)
  if (tlsKeylog !== undefined) checkWritable(tlsKeylog)
  const authorities = [
    ...(cafile === undefined ? [] : [readFile(cafile)]),
    ...(capath === undefined ? [] : certificatesIn(capath)),
    ...(tlsUseOsCerts ? systemCertificates(env) : []),
  ]
  const options = {
    ...(authorities.length > 0 && { ca: authorities }),
    ...(cert !== undefined && { cert: readFile(cert) }),
    ...(key !== undefined && { key: readKey(key) }),
    // As in Mosquitto, newer versions stay possible.
    ...definedOnly({ minVersion: flags.tlsVersion, ciphers }),
  }
  let secureContext: tls.SecureContext
  try {
    secureContext = options.ca ? tls.createSecureContext(options) : trustingContext(options, env)
  } catch (error) {
    throw new CliError(Exit.failure, `--cafile, --cert or --key cannot be used: ${tlsErrorText(error as Error)}`)
  }
  return {
    secureContext,
    ...(tlsAlpn !== undefined && { ALPNProtocols: [tlsAlpn] }),
    // The chain is still checked, as in mosquitto_pub 2.0.
    ...(insecure && { checkServerIdentity: () => undefined }),
  }
}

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

function certificatesIn(folder: string): readonly string[] {
  readWith(folder, (path) => readdirSync(path))
  const found = new CertificateFiles().inFolder(folder)
  if (found.length === 0) throw new CliError(Exit.failure, `no PEM certificates found in ${folder}`)
  return found
}

function systemCertificates(env: Io['env']): readonly string[] {
  const found = systemAuthorities(env)
  if (found.length === 0)
    throw new CliError(Exit.failure, "cannot find the system's CA certificates: specify them with --cafile or --capath")
  return found
}
