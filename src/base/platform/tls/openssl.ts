import type { Bytes, PeerHandshake } from '../../host.ts'
import { maxCertificateBytes, maxChainLength } from './rejected.ts'

// The OpenSSL that Node.js contains and exports for add-ons. Only its public interface is used.

/** The address of an object of OpenSSL. */
export type Pointer = bigint

/** The functions for connections. Each thread has its own instance. */
export interface OpenSsl {
  /** Declares another function by its C prototype. */
  readonly declare: <Result = number>(prototype: string) => (...args: unknown[]) => Result
  /** Memory buffers with the encrypted bytes of all connections. */
  readonly input: Pointer
  readonly output: Pointer
  /** Called during a handshake with the host name that the client asks for. Undefined: the connection keeps its context. */
  chooseContext: (host: string) => Pointer | undefined
  /** Creates the server's side of a connection. */
  readonly accept: (context: Pointer, callsChooseContext: boolean) => Pointer
  /** Called during a handshake for each error in the client's chain. OpenSSL does not keep a chain that ends the handshake. */
  chainFailed: (chain: () => Bytes[]) => void
  /** @param isOptional the handshake completes without a valid certificate. `verifyError` still has the result of the check */
  readonly requestCertificate: (connection: Pointer, isOptional: boolean) => void
  readonly free: (connection: Pointer) => void
  readonly read: (connection: Pointer, into: Bytes, most: number) => number
  readonly write: (connection: Pointer, from: Bytes, length: number) => number
  /** Why `read` has returned `result`. It needs an empty list of errors before that call. */
  readonly errorOf: (connection: Pointer, result: number) => number
  readonly clearErrors: () => void
  readonly isEstablished: (connection: Pointer) => number
  readonly shutdown: (connection: Pointer) => number
  readonly bioRead: (bio: Pointer, into: Bytes, most: number) => number
  readonly bioWrite: (bio: Pointer, from: Bytes, length: number) => number
  readonly bioPending: (bio: Pointer) => number
  readonly discardInput: () => void
}

const bioReset = 1
/** `SSL_SENT_SHUTDOWN` */
const sentShutdown = 1
/** `SSL_VERIFY_PEER` */
const askForCertificate = 1
/** `SSL_VERIFY_PEER` and `SSL_VERIFY_FAIL_IF_NO_PEER_CERT` */
export const requireCertificate = 1 | 2

let loaded: Promise<OpenSsl | undefined> | undefined

/** Undefined: koffi cannot be loaded, or this build of Node.js does not export OpenSSL 3. */
export function loadOpenSsl(): Promise<OpenSsl | undefined> {
  return (loaded ??= load().catch(() => undefined))
}

async function load(): Promise<OpenSsl | undefined> {
  if (!process.versions.openssl.startsWith('3.')) return undefined
  const { default: koffi } = await import('koffi')
  const library = koffi.load(null)
  const declared = new Map<string, (...args: unknown[]) => unknown>()
  const declare = <Result = number>(prototype: string): ((...args: unknown[]) => Result) => {
    return declared.getOrInsertComputed(prototype, () => library.func(prototype)) as (...args: unknown[]) => Result
  }
  const newBuffer = (): Pointer => declare<Pointer>('void* BIO_new(void*)')(declare('void* BIO_s_mem()')())
  const chooseCertificate = koffi.register(
    (connection: Pointer): number => {
      const host = declare<string | null>('const char* SSL_get_servername(void*, int)')(connection, 0)
      const context = host === null ? undefined : ssl.chooseContext(host)
      if (context) declare('void* SSL_set_SSL_CTX(void*, void*)')(connection, context)
      return 1
    },
    koffi.pointer(koffi.proto('int', ['void*', 'void*'])),
  )
  const verifyCallback = (isOptional: boolean): unknown =>
    koffi.register(
      (isValid: number, store: Pointer): number => {
        if (!isValid) ssl.chainFailed(() => chainIn(ssl, store))
        if (!isOptional) return isValid
        // A wrong signature leaves errors, for which `errorOf` would report the connection as failed.
        ssl.clearErrors()
        return 1
      },
      koffi.pointer(koffi.proto('int', ['int', 'void*'])),
    )
  const [continueHandshake, endHandshake] = [verifyCallback(true), verifyCallback(false)]
  const ssl: OpenSsl = {
    declare,
    input: newBuffer(),
    output: newBuffer(),
    chooseContext: () => undefined,
    chainFailed: () => {},
    accept(context, callsChooseContext) {
      const connection = declare<Pointer>('void* SSL_new(void*)')(context)
      // The connection takes one reference to each.
      for (const bio of [ssl.input, ssl.output]) declare('int BIO_up_ref(void*)')(bio)
      declare('void SSL_set_bio(void*, void*, void*)')(connection, ssl.input, ssl.output)
      if (callsChooseContext) declare('void SSL_set_cert_cb(void*, void*, void*)')(connection, chooseCertificate, null)
      declare('void SSL_set_accept_state(void*)')(connection)
      return connection
    },
    requestCertificate(connection, isOptional) {
      const setVerify = declare('void SSL_set_verify(void*, int, void*)')
      if (isOptional) setVerify(connection, askForCertificate, continueHandshake)
      else setVerify(connection, requireCertificate, endHandshake)
    },
    free(connection) {
      // Otherwise OpenSSL forgets the session of a device that sleeps without closing TLS. A fatal alert has already removed it.
      declare('void SSL_set_shutdown(void*, int)')(connection, sentShutdown)
      declare('void SSL_free(void*)')(connection)
    },
    read: declare('int SSL_read(void*, void*, int)'),
    write: declare('int SSL_write(void*, void*, int)'),
    errorOf: declare('int SSL_get_error(void*, int)'),
    clearErrors: declare('void ERR_clear_error()'),
    isEstablished: declare('int SSL_is_init_finished(void*)'),
    shutdown: declare('int SSL_shutdown(void*)'),
    bioRead: declare('int BIO_read(void*, void*, int)'),
    bioWrite: declare('int BIO_write(void*, void*, int)'),
    bioPending: declare('size_t BIO_ctrl_pending(void*)'),
    discardInput: () => void declare('long BIO_ctrl(void*, int, long, void*)')(ssl.input, bioReset, 0, null),
  }
  return ssl
}

/** The reason of the first error; undefined without one. Empties the thread's list of errors, which Node.js uses too. */
export function takeError({ declare, clearErrors }: OpenSsl): string | undefined {
  const code = declare('unsigned long ERR_peek_error()')()
  if (code === 0) return undefined
  clearErrors()
  return declare<string | null>('const char* ERR_reason_error_string(unsigned long)')(code) ?? `error ${code}`
}

/** The common results of a verification, by the names that Node.js gives them. */
const verifyErrors: Readonly<Partial<Record<number, string>>> = {
  2: 'UNABLE_TO_GET_ISSUER_CERT',
  3: 'UNABLE_TO_GET_CRL',
  7: 'CERT_SIGNATURE_FAILURE',
  8: 'CRL_SIGNATURE_FAILURE',
  9: 'CERT_NOT_YET_VALID',
  10: 'CERT_HAS_EXPIRED',
  11: 'CRL_NOT_YET_VALID',
  12: 'CRL_HAS_EXPIRED',
  18: 'DEPTH_ZERO_SELF_SIGNED_CERT',
  19: 'SELF_SIGNED_CERT_IN_CHAIN',
  // Node.js goes on after an unknown issuer, and reports the error that follows.
  20: 'UNABLE_TO_VERIFY_LEAF_SIGNATURE',
  21: 'UNABLE_TO_VERIFY_LEAF_SIGNATURE',
  23: 'CERT_REVOKED',
  26: 'INVALID_PURPOSE',
}

/** Why the peer's certificate was rejected; undefined: it was not. */
export function verifyError({ declare }: OpenSsl, connection: Pointer): string | undefined {
  const result = declare('long SSL_get_verify_result(void*)')(connection)
  if (result === 0) return undefined
  return verifyErrors[result] ?? declare<string>('const char* X509_verify_cert_error_string(long)')(result)
}

/** The start of the chain that is being verified, as DER. In a handshake, the untrusted certificates begin with the peer's own. */
function chainIn({ declare }: OpenSsl, store: Pointer): Bytes[] {
  const sent = declare<Pointer | null>('void* X509_STORE_CTX_get0_untrusted(void*)')(store)
  const encode = declare('int i2d_X509(void*, void*)')
  const chain: Bytes[] = []
  // The memory buffers of the thread are in use.
  const bio = declare<Pointer>('void* BIO_new(void*)')(declare('void* BIO_s_mem()')())
  while (chain.length < Math.min(maxChainLength, declare('int OPENSSL_sk_num(void*)')(sent))) {
    const certificate = declare<Pointer>('void* OPENSSL_sk_value(void*, int)')(sent, chain.length)
    const length = encode(certificate, null)
    if (length <= 0 || length > maxCertificateBytes) break
    const der = Buffer.alloc(length)
    declare('int i2d_X509_bio(void*, void*)')(bio, certificate)
    declare('int BIO_read(void*, void*, int)')(bio, der, length)
    chain.push(der)
  }
  declare('int BIO_free(void*)')(bio)
  return chain
}

/** The peer's certificate as DER; undefined without one. */
export function certificateOf(ssl: OpenSsl, connection: Pointer): Bytes | undefined {
  const certificate = ssl.declare<Pointer | null>('void* SSL_get0_peer_certificate(void*)')(connection)
  return certificate === null ? undefined : derOf(ssl, certificate)
}

/** See `ByteStream.handshake`. */
export function handshakeOf(ssl: OpenSsl, connection: Pointer, hasCertificate: boolean): PeerHandshake | undefined {
  const { declare } = ssl
  const isTls12 = declare('int SSL_version(void*)')(connection) === 0x0303
  const cipher = isTls12 && declare<Pointer>('void* SSL_get_current_cipher(void*)')(connection)
  const suite = cipher ? declare<string>('const char* SSL_CIPHER_get_name(void*)')(cipher) : undefined
  const sent = hasCertificate && declare<Pointer | null>('void* SSL_get_peer_cert_chain(void*)')(connection)
  const issuers: string[] = []
  for (let at = 0; sent && at < declare('int OPENSSL_sk_num(void*)')(sent); at++)
    issuers.push(derOf(ssl, declare<Pointer>('void* OPENSSL_sk_value(void*, int)')(sent, at)).toString('base64'))
  return suite || issuers.length > 0 ? { suite, issuers } : undefined
}

/** Commands of `SSL_ctrl`: `SSL_CTRL_GET_TMP_KEY` and `SSL_CTRL_GET_PEER_TMP_KEY` */
const getEphemeralKeys = [133, 109]
/** `EVP_PKEY_X25519`. An empty key needs some type, and asking an empty EC key for its size would crash the process. */
const emptyKeyType = 1034
const foundKey = new BigUint64Array(1)

/**
 * Call it when the handshake is complete. In TLS 1.3, OpenSSL keeps both keys of the key exchange until the connection ends, which takes
 * several kB. Only a handshake uses them: key updates and tickets derive from its secrets (RFC 8446, 7.1 and 7.2). No function removes
 * them from a connection, but EVP_PKEY_set_type(3) frees their contents.
 */
export function clearEphemeralKeys({ declare }: OpenSsl, connection: Pointer): void {
  for (const command of getEphemeralKeys) {
    if (declare('long SSL_ctrl(void*, int, long, void*)')(connection, command, 0, foundKey) !== 1) continue
    declare('int EVP_PKEY_set_type(void*, int)')(foundKey[0], emptyKeyType)
    // The command has added a reference.
    declare('void EVP_PKEY_free(void*)')(foundKey[0])
  }
}

function derOf({ declare, output, bioPending, bioRead }: OpenSsl, certificate: Pointer): Buffer {
  declare('int i2d_X509_bio(void*, void*)')(output, certificate)
  const der = Buffer.allocUnsafeSlow(bioPending(output))
  bioRead(output, der, der.length)
  return der
}
