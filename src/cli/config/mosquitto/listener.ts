import { resolve } from 'node:path'
import { addressUrl } from '../../../config/listener.ts'
import type { ConfLine } from './lines.ts'
import type { Section } from './sections.ts'

const settings = new Map([
  ['allow_anonymous', 'auth, listeners[].allowAnonymous'],
  ['password_file', 'auth.mosquitto.password_file'],
  ['acl_file', 'auth.mosquitto.acl_file'],
  ['use_identity_as_username', 'auth.certificate'],
  ['certfile', 'listeners[].tls.cert'],
  ['keyfile', 'listeners[].tls.key'],
  ['cafile', 'listeners[].tls.ca'],
  ['crlfile', 'listeners[].tls.crl'],
  ['require_certificate', 'listeners[].tls.requestCert'],
])

/** A listener of Mosquitto with the options that apply to it. */
export class ConfListener {
  /** Undefined for the local listener of a file without any. */
  readonly line: ConfLine | undefined
  readonly host: string
  readonly url: string
  readonly allowsAnonymous: boolean
  readonly needsCertificate: boolean
  /** The common name of the certificate is the user name, and no password is checked. */
  readonly usesIdentity: boolean
  readonly passwordFile: string | undefined
  readonly aclFile: string | undefined
  readonly #port: number
  readonly #lines: ReadonlyMap<string, ConfLine>
  readonly #restriction: ConfLine | undefined

  /** @throws ConfigError */
  constructor(own: Section, global: Section) {
    const lines = new Map([...[...global.lines].filter(([option]) => settings.has(option)), ...own.lines])
    this.#lines = lines
    this.#restriction = global.restriction ?? own.restriction
    const portLine = lines.get('listener') ?? lines.get('port')
    this.line = portLine ?? lines.get('bind_address')
    this.#port = portLine?.number() ?? 1883
    if (this.#port > 65_535) throw portLine!.mistake('the port is above 65535')
    this.host = this.#hostOf()
    const [plain, secure] =
      this.#choice('protocol', 'mqtt', 'websockets') === 'websockets'
        ? (['ws', 'wss'] as const)
        : (['tcp', 'tls'] as const)
    this.url = addressUrl({
      transport: lines.has('certfile') ? secure : plain,
      host: this.host,
      port: this.#port,
      path: '',
    })
    this.passwordFile = this.#file('password_file')
    this.aclFile = this.#file('acl_file')
    this.needsCertificate = lines.get('require_certificate')?.flag() ?? false
    this.usesIdentity = lines.get('use_identity_as_username')?.flag() ?? false
    const isAnonymous = lines.get('allow_anonymous')?.flag() ?? (!this.line && this.passwordFile === undefined)
    this.allowsAnonymous = isAnonymous && !this.usesIdentity
  }

  /** Why godwit cannot have this listener; undefined if it can. */
  get unsupportedReason(): string | undefined {
    const has = (option: string): boolean => this.#lines.has(option)
    if (this.#restriction)
      return `it could allow more without ${this.#restriction.option} at ${this.#restriction.place}`
    if (this.#port === 0) return 'there are no listeners on Unix sockets'
    if (/^[0:]*:[0:]*$/.test(this.host)) return 'in godwit, [::] would also accept IPv4 clients'
    const meansTls = this.needsCertificate || ['certfile', 'keyfile', 'cafile'].some(has)
    if (meansTls && !(has('certfile') && has('keyfile'))) return 'TLS needs certfile and keyfile'
    if (this.needsCertificate && !has('cafile')) return 'require_certificate needs cafile'
    if (this.usesIdentity && !this.needsCertificate) return 'use_identity_as_username needs require_certificate true'
    if (this.allowsAnonymous || this.usesIdentity || this.passwordFile !== undefined) return undefined
    return 'no client can log in: set password_file, or allow_anonymous true'
  }

  /** Returns its entry of `listeners`, and marks its lines. */
  convert(hasAuth: boolean): object {
    for (const [option, line] of this.#lines)
      if (!this.needsCertificate && (option === 'cafile' || option === 'crlfile'))
        line.mark('ignored', 'clients need no certificate here; certfile must contain the chain of the broker')
      else line.mark('converted', settings.get(option) ?? this.url)
    const [cert, key, ca, crl] = ['certfile', 'keyfile', 'cafile', 'crlfile'].map((option) => this.#file(option))
    return {
      url: this.url,
      tls: cert && { cert, key, ...(this.needsCertificate && { ca, requestCert: true, crl: crl && [crl] }) },
      ...(hasAuth && this.allowsAnonymous && { allowAnonymous: true }),
    }
  }

  #hostOf(): string {
    const [local, any] =
      this.#choice('socket_domain', 'ipv4', 'ipv6') === 'ipv6' ? ['::1', '::'] : ['127.0.0.1', '0.0.0.0']
    const named = this.#lines.get('listener')?.value.split(/\s+/)[1] ?? this.#lines.get('bind_address')?.text()
    if (named !== undefined && !named.startsWith('#')) return named
    return this.line ? any : local
  }

  #choice(option: string, ...values: string[]): string | undefined {
    const line = this.#lines.get(option)
    if (line && !values.includes(line.word)) throw line.mistake(`must be ${values.join(' or ')}`)
    return line?.word
  }

  /** Absolute, because Mosquitto resolves names in the working directory, and godwit beside its configuration. */
  #file(option: string): string | undefined {
    const line = this.#lines.get(option)
    return line && resolve(line.text())
  }
}
