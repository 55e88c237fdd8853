import { defaultCiphers, type KeyPair, type PemFile, secureOptions, type TlsSettings } from './contexts.ts'
import { keyPairsOf } from './key-pairs.ts'
import { type OpenSsl, type Pointer, requireCertificate, takeError } from './openssl.ts'
import { sessionCacheSize } from './session-cache.ts'

/** The contexts of a listener for the epoll engine. Threads share them, and so the sessions and the keys of session tickets. */
export interface NativeContexts {
  readonly main: Pointer
  /** By host name, for `forHost`. */
  readonly hosts: ReadonlyMap<string, Pointer>
  /** Each connection needs `requestCertificate`. A context cannot have its callback, which belongs to one thread. */
  readonly requestCert: TlsSettings['requestCert']
}

/** Commands of `SSL_CTX_ctrl`. */
const Control = {
  mode: 33,
  sessionCacheSize: 42,
  sessionCache: 44,
  addChainCertificate: 89,
  automaticDh: 118,
  minVersion: 123,
} as const
/** `SSL_SESS_CACHE_OFF` and `SSL_SESS_CACHE_SERVER` */
const CacheMode = { off: 0, server: 2 } as const
const tls12 = 0x0303
const tls13 = 0x0304
const releaseBuffers = 0x10
/** `X509_V_FLAG_CRL_CHECK`, and for the chain also `X509_V_FLAG_CRL_CHECK_ALL` */
const checkRevocation = { client: 4, chain: 4 | 8 } as const

const unused = new FinalizationRegistry<() => void>((free) => free())

/**
 * Creates contexts with the same rules as those of `TlsContexts`, which has checked the files. They are freed with the result, so
 * keep it until the handshakes that use it are complete.
 */
export function nativeContexts(ssl: OpenSsl, settings: TlsSettings): NativeContexts {
  const main = createContext(ssl, keyPairsOf(settings)[0]!, settings)
  const named = (settings.sni ?? []).map((pair) => ({ pair, context: createContext(ssl, pair, settings) }))
  const hosts = new Map(named.flatMap(({ pair, context }) => pair.hosts.map((host) => [host, context] as const)))
  const contexts = { main, hosts, requestCert: settings.requestCert }
  unused.register(contexts, freeing(ssl, [main, ...named.map(({ context }) => context)]))
  return contexts
}

/** For contexts that are replaced. Their open connections would keep the whole cache in memory. */
export function forgetSessions({ declare }: OpenSsl, { main }: NativeContexts): void {
  declare('void SSL_CTX_flush_sessions(void*, long)')(main, 0)
}

function freeing({ declare }: OpenSsl, contexts: readonly Pointer[]): () => void {
  return () => contexts.forEach((context) => declare('void SSL_CTX_free(void*)')(context))
}

function createContext(ssl: OpenSsl, pair: KeyPair, settings: TlsSettings): Pointer {
  const { declare } = ssl
  const context = declare<Pointer>('void* SSL_CTX_new(void*)')(declare('void* TLS_server_method()')())
  const control = declare('long SSL_CTX_ctrl(void*, int, long, void*)')
  check(ssl, control(context, Control.minVersion, settings.minVersion ? tls13 : tls12, null))
  control(context, Control.mode, releaseBuffers, null)
  check(ssl, control(context, Control.automaticDh, 1, null))
  const sessions = sessionCacheSize(settings)
  control(context, Control.sessionCacheSize, sessions, null)
  control(context, Control.sessionCache, sessions > 0 ? CacheMode.server : CacheMode.off, null)
  check(ssl, declare('int SSL_CTX_set_num_tickets(void*, size_t)')(context, settings.requestCert ? 0 : 1))
  check(ssl, declare('int SSL_CTX_set_cipher_list(void*, const char*)')(context, settings.ciphers ?? defaultCiphers))
  declare('uint64_t SSL_CTX_set_options(void*, uint64_t)')(context, secureOptions(settings))
  useKeyPair(ssl, context, pair)
  useAuthorities(ssl, context, settings)
  return context
}

function useKeyPair(ssl: OpenSsl, context: Pointer, { cert, key, passphrase }: KeyPair): void {
  const { declare } = ssl
  eachIn(ssl, cert, 'X509_AUX', 'X509', (certificate, at) =>
    at === 0
      ? declare('int SSL_CTX_use_certificate(void*, void*)')(context, certificate)
      : declare('long SSL_CTX_ctrl(void*, int, long, void*)')(context, Control.addChainCertificate, 1, certificate),
  )
  const useKey = (own: Pointer, at: number): number =>
    at > 0 ? 1 : declare('int SSL_CTX_use_PrivateKey(void*, void*)')(context, own)
  eachIn(ssl, key, 'PrivateKey', 'EVP_PKEY', useKey, passphrase)
  check(ssl, declare('int SSL_CTX_check_private_key(void*)')(context))
}

function useAuthorities(
  ssl: OpenSsl,
  context: Pointer,
  { ca, crl, crlScope = 'chain', requestCert }: TlsSettings,
): void {
  const { declare } = ssl
  const store = declare<Pointer>('void* SSL_CTX_get_cert_store(void*)')(context)
  if (ca)
    eachIn(ssl, ca, 'X509_AUX', 'X509', (authority) => {
      check(ssl, declare('int X509_STORE_add_cert(void*, void*)')(store, authority))
      return declare('int SSL_CTX_add_client_CA(void*, void*)')(context, authority)
    })
  for (const file of crl ?? [])
    eachIn(ssl, file, 'X509_CRL', 'X509_CRL', (list) => declare('int X509_STORE_add_crl(void*, void*)')(store, list))
  if (crl) check(ssl, declare('int X509_STORE_set_flags(void*, unsigned long)')(store, checkRevocation[crlScope]))
  if (requestCert) declare('void SSL_CTX_set_verify(void*, int, void*)')(context, requireCertificate, null)
}

/**
 * Calls `use` for each object of one kind in a file.
 * @param kind and `type` complete the names of the functions that read and free it
 * @param passphrase is always given, or OpenSSL would ask for it on the terminal
 */
function eachIn(
  ssl: OpenSsl,
  { pem }: PemFile,
  kind: string,
  type: string,
  use: (object: Pointer, at: number) => number,
  passphrase = '',
): void {
  const { declare } = ssl
  const bio = declare<Pointer>('void* BIO_new(void*)')(declare('void* BIO_s_mem()')())
  const text = Buffer.from(pem)
  ssl.bioWrite(bio, text, text.length)
  const read = declare<Pointer | null>(`void* PEM_read_bio_${kind}(void*, void*, void*, const char*)`)
  for (let at = 0, object; (object = read(bio, null, null, passphrase)) !== null; at++) {
    check(ssl, use(object, at))
    declare(`void ${type}_free(void*)`)(object)
  }
  // The end of the file is reported as an error.
  takeError(ssl)
  declare('int BIO_free(void*)')(bio)
}

function check(ssl: OpenSsl, result: number): void {
  if (result !== 1) throw new Error(`the TLS settings cannot be used: ${takeError(ssl) ?? 'OpenSSL rejected them'}`)
}
