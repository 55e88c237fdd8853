import { once } from 'node:events'
import { connect, type ConnectionOptions } from 'node:tls'
import { expect, onTestFinished, test, vi } from 'vitest'
import { TlsContexts } from '../../../../src/base/platform/tls/contexts.ts'
import { loadOpenSsl, type Pointer } from '../../../../src/base/platform/tls/openssl.ts'
import { Authority } from '../../../support/authority.ts'
import { listen } from '../net/listen-kit.ts'

const keyPair = await (await Authority.make('ours')).issue('CN=server')
const openSsl = process.platform === 'linux' ? await loadOpenSsl() : undefined
const updateRequested = 1

/** Whether the listener's and the client's key have contents, which a provider of OpenSSL holds. */
function hasEphemeralKeys(connection: Pointer): boolean[] {
  const { declare } = openSsl!
  return [133, 109].map((command) => {
    const key = new BigUint64Array(1)
    expect(declare('long SSL_ctrl(void*, int, long, void*)')(connection, command, 0, key)).toBe(1)
    expect(declare('int EVP_PKEY_get_bits(void*)')(key[0])).toBeGreaterThan(0)
    const provider = declare<Pointer | null>('void* EVP_PKEY_get0_provider(void*)')(key[0])
    declare('void EVP_PKEY_free(void*)')(key[0])
    return provider !== null
  })
}

test.runIf(openSsl).each(['X25519', 'P-256', 'P-384'])(
  'TLS 1.3 with %s updates its keys and resumes without the keys of the key exchange',
  async (ecdhCurve) => {
    vi.stubEnv('GODWIT_SOCKET_ENGINE', 'auto')
    onTestFinished(() => void vi.unstubAllEnvs())
    const accept = vi.spyOn(openSsl!, 'accept')
    onTestFinished(() => accept.mockRestore())
    const tls = await TlsContexts.open({ ...keyPair, requestCert: false }, Date.now())
    const { server } = await listen({ tls, answer: Buffer.from('!') })
    const options: ConnectionOptions = { host: '127.0.0.1', port: server.port, ecdhCurve, rejectUnauthorized: false }

    for (const isResumed of [false, true]) {
      const socket = connect(options).on('session', (session) => (options.session = session))
      onTestFinished(() => void socket.destroy())
      const exchange = async (): Promise<void> => {
        socket.write('?')
        expect(String(await once(socket, 'data'))).toBe('!')
      }
      await exchange()
      expect(socket.isSessionReused()).toBe(isResumed)
      const connection = accept.mock.results.at(-1)!.value as Pointer
      expect(hasEphemeralKeys(connection)).toEqual([false, false])
      expect(openSsl!.declare('int SSL_key_update(void*, int)')(connection, updateRequested)).toBe(1)
      // The first exchange updates the listener's key, and the second one the client's.
      await exchange()
      await exchange()
    }
  },
)
