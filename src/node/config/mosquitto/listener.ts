import { machine } from '../../../base/platform/machine.ts'
import { hostPortText } from '../../../base/util/host-port.ts'
import type { GoAuth } from './go-auth.ts'
import type { ConfLine } from './lines.ts'
import type { Section } from './sections.ts'

const tlsOptions = { cert: 'certfile', key: 'keyfile', ca: 'cafile', crl: 'crlfile', ciphers: 'ciphers' }

/** The option for each key of a listener, for messages. */
export const listenerKeys: Readonly<Record<string, string>> = {
  ...Object.fromEntries(Object.entries(tlsOptions).map(([key, option]) => [`tls.${key}`, option])),
  tls: 'certfile',
  'tls.psk.file': 'psk_file',
  'tls.psk.hint': 'psk_hint',
  origins: 'websockets_origin',
  maxConnections: 'max_connections',
  maxQos: 'max_qos',
  'auth.mosquitto.password_file': 'password_file',
  'auth.mosquitto.acl_file': 'acl_file',
}

/** A listener of Mosquitto with the options that apply to it. */
export class ConfListener {
  readonly own: Section
  /** Undefined for the local listener of a file without any. */
  readonly line: ConfLine | undefined
  readonly port: number
  /** One godwit listener for each. Empty for a Unix socket. */
  readonly hosts: readonly string[]
  readonly allowsAnonymous: boolean
  /** In Mosquitto it accepts IPv6 on all addresses, but no IPv4. */
  isIpv6Only: boolean
  readonly #global: Section
  /** The host, or the path of a Unix socket. */
  readonly #named: string | undefined
  readonly #protocol: string

  /** @throws ConfigError */
  constructor(own: Section, global: Section) {
    this.own = own
    this.#global = global
    const portLine = own.get('listener') ?? own.get('port')
    this.line = portLine ?? own.get('bind_address')
    this.port = portLine?.number() ?? 1883
    if (this.port > 65_535) throw portLine!.mistake('the port is above 65535')
    this.#named = own.get('listener')?.words[1] ?? own.get('bind_address')?.word
    if (this.port === 0 && this.#named === undefined) throw portLine!.mistake('port 0 needs the path of a Unix socket')
    this.#protocol = own.get('protocol')?.choice('mqtt', 'websockets', 'http_api') ?? 'mqtt'
    const domain = own.get('socket_domain')?.choice('ipv4', 'ipv6')
    this.hosts = this.port === 0 ? [] : this.#hostsOf(domain)
    this.isIpv6Only = /^[0:]*:[0:]*$/.test(this.hosts[0] ?? '') && (this.#named ?? domain) !== undefined
    const anonymous = this.get('allow_anonymous')
    this.allowsAnonymous = (anonymous?.flag() ?? !this.line) && this.#identity === undefined && !this.goAuth
    if (this.goAuth && anonymous?.flag())
      anonymous.mark('ignored', 'mosquitto-go-auth rejects clients without a user name')
  }

  get(option: string): ConfLine | undefined {
    return this.own.get(option) ?? this.#global.get(option)
  }

  /** The plugin, if it checks the passwords of this listener. With the name from the certificate, Mosquitto checks none. */
  get goAuth(): GoAuth | undefined {
    return this.#identity === undefined ? this.#plugin : undefined
  }

  get name(): string {
    return this.port === 0 ? `the listener on ${this.#named}` : `the listener on port ${this.port}`
  }

  /** The line because of which godwit cannot have this listener, and the reason. */
  get obstacle(): readonly [ConfLine, string] | undefined {
    const restriction = this.#global.restriction ?? this.own.restriction
    if (restriction) return [restriction, restriction.note]
    const has = (option: string): boolean => this.get(option) !== undefined
    const needsCertificate = this.#is('require_certificate')
    const hasPsk = has('psk_hint')
    const isSecure = has('certfile') && has('keyfile')
    const tlsOption = ['certfile', 'keyfile', ...(hasPsk ? [] : ['cafile', 'capath'])].find(has)
    const twice = ['password_file', 'acl_file'].find((option) => this.own.get(option) && this.#global.get(option))
    const besideGoAuth = this.#plugin && ['password_file', 'acl_file'].find(has)
    const checks: readonly (readonly [fails: unknown, option: string | undefined, why: string])[] = [
      [this.#protocol === 'http_api', 'protocol', 'godwit has its own REST API and dashboard'],
      [
        !isSecure && (tlsOption ?? needsCertificate),
        tlsOption ?? 'require_certificate',
        'TLS needs certfile and keyfile',
      ],
      [needsCertificate && this.#authorities().length === 0, 'require_certificate', noAuthority],
      [hasPsk && !has('psk_file'), 'psk_hint', 'it needs a psk_file'],
      [hasPsk && this.#identity === 'use_subject_as_username', this.#identity, 'a pre-shared key has no subject'],
      [this.#identity && !needsCertificate && !hasPsk, this.#identity, needsRequire],
      [
        this.port === 0 && (isSecure || hasPsk || this.#protocol !== 'mqtt'),
        'listener',
        'Unix sockets do not support TLS or WebSocket',
      ],
      [this.port !== 0 && this.hosts.length === 0, 'bind_interface', 'the interface has no matching address'],
      [this.isIpv6Only, has('socket_domain') ? 'socket_domain' : this.line?.option, alsoIpv4],
      [twice, twice, 'a listener can have only one such file, and there is one for all listeners'],
      [this.own.goAuth && this.#global.goAuth, 'go_auth', 'a listener can use mosquitto-go-auth only once'],
      [besideGoAuth, besideGoAuth, 'Mosquitto versions differ in how they combine it with mosquitto-go-auth'],
      [this.#identity && this.#plugin?.aclQuery, this.#identity, 'the ACL query would not apply to names from TLS'],
    ]
    const failed = checks.find(([fails]) => fails)
    return failed && [this.get(failed[1]!) ?? this.line!, failed[2]]
  }

  /** Its `auth` section, which is empty if there is no way to log in. */
  get auth(): object {
    if (this.goAuth) return this.goAuth.auth
    const usesIdentity = this.#identity !== undefined
    // With the name from the certificate, Mosquitto checks no password.
    const password_file = usesIdentity ? undefined : this.get('password_file')?.file()
    const acl_file = this.get('acl_file')?.file()
    const user = this.#identity === 'use_identity_as_username' ? 'cn' : 'subject'
    return {
      // With psk_hint, Mosquitto takes no name from a certificate.
      ...(usesIdentity && (this.get('psk_hint') ? { psk: true } : { certificate: { user } })),
      ...((password_file ?? acl_file) !== undefined && { mosquitto: { password_file, acl_file } }),
    }
  }

  get refusesAll(): boolean {
    return (
      !this.allowsAnonymous &&
      this.#identity === undefined &&
      !this.get('password_file') &&
      !this.goAuth &&
      !this.get('dynamic_security')
    )
  }

  get urls(): string[] {
    if (this.port === 0) return [`unix://${machine.absolute(this.#named!)}`]
    const [plain, secure] = this.#protocol === 'websockets' ? ['ws', 'wss'] : ['tcp', 'tls']
    const scheme = this.#isSecure ? secure : plain
    return this.hosts.map((host) => `${scheme}://${hostPortText({ host, port: this.port })}`)
  }

  /** Its keys, except `url` and `auth`. @throws ConfigError */
  settings(): object {
    const origins = this.own.all('websockets_origin').map((line) => line.text())
    return {
      tls: this.#isSecure ? this.#tls() : undefined,
      ...(this.allowsAnonymous && { allowAnonymous: true, trustUserNames: true }),
      ...(this.#is('use_username_as_clientid') && { userNameAsClientId: true }),
      ...(this.get('allow_zero_length_clientid')?.flag() === false && { requireClientId: true }),
      ...((this.get('acl_file') ?? this.get('dynamic_security') ?? this.goAuth?.aclQuery) && {
        acceptDeniedWills: true,
      }),
      rejectControlCharacters: true,
      ...(this.port === 0 && { socketMode: '770' }),
      retainAvailable: this.get('retain_available')?.flag(),
      maxQos: this.get('max_qos')?.number(),
      maxConnections: this.get('max_connections')?.number() || undefined,
      ...(this.#protocol === 'websockets' && { origins: origins.length > 0 ? origins : ['*'] }),
      proxy: this.get('enable_proxy_protocol') && ['0.0.0.0/0', '::/0'],
    }
  }

  get #plugin(): GoAuth | undefined {
    return this.own.goAuth ?? this.#global.goAuth
  }

  get #isSecure(): boolean {
    return (this.get('certfile') ?? this.get('psk_hint')) !== undefined
  }

  /** The option by which the certificate or the pre-shared key gives the user name. */
  get #identity(): string | undefined {
    return ['use_identity_as_username', 'use_subject_as_username'].find((option) => this.#is(option))
  }

  #tls(): object {
    const file = (option: string): string | undefined => this.get(option)?.file()
    const [requestCert, crl] = [this.#is('require_certificate'), file('crlfile')]
    // OpenSSL also completes the chain of the broker's certificate from the authorities.
    const ca = requestCert && this.get('capath') ? this.#authorities() : file('cafile')
    const version = this.get('tls_version')?.choice('tlsv1', 'tlsv1.1', 'tlsv1.2', 'tlsv1.3')
    if (version === 'tlsv1' || version === 'tlsv1.1')
      this.get('tls_version')!.mark('unsupported', 'clients need TLS 1.2 or newer')
    const hint = this.get('psk_hint')?.text()
    return {
      ...(this.get('certfile') && { cert: file('certfile'), key: file('keyfile'), ca }),
      ...(hint !== undefined && { psk: { file: file('psk_file'), hint } }),
      // The default of OpenSSL would prefer the certificate to a key.
      ciphers: hint === undefined || this.get('ciphers') ? this.#ciphers() : undefined,
      ...(requestCert && { requestCert, crl: crl && [crl] }),
      // Mosquitto looks up only the client's own certificate in the lists.
      ...(requestCert && crl && { crlScope: 'client' }),
      ...(version === 'tlsv1.3' && { minVersion: '1.3' }),
    }
  }

  /** Mosquitto has the default of OpenSSL, and skips the suites of TLS 1.3 in this option. */
  #ciphers(): string {
    const named = this.get('ciphers')?.text()
    const others = named?.split(/[:,\s]+/).filter((name) => !/^[!+-]?TLS_(AES|CHACHA20)_/.test(name))
    return others?.join(':') || (named ?? 'DEFAULT')
  }

  /** In a directory, OpenSSL trusts only the files that are named by the hash of their subject. */
  #authorities(): string[] {
    const [file, directory] = [this.get('cafile'), this.get('capath')]
    const names = directory?.reading(directory.file(), machine.namesIn) ?? []
    const hashed = names.filter((name) => /^[0-9a-f]{8}\.\d+$/.test(name)).sort()
    return [...(file ? [file.file()] : []), ...hashed.map((name) => machine.join(directory!.file(), name))]
  }

  #hostsOf(domain: string | undefined): string[] {
    const isInDomain = (host: string): boolean => domain === undefined || host.includes(':') === (domain === 'ipv6')
    const named = this.#named
    const device = this.get('bind_interface')?.word
    if (device !== undefined) {
      const isNamed = (host: string): boolean =>
        named === undefined || named === host || named === (host.includes(':') ? '::' : '0.0.0.0')
      const addresses = machine.addresses(device).filter((host) => !host.startsWith('fe80:'))
      return this.#withinLimit(addresses.filter(isNamed).filter(isInDomain))
    }
    if (named !== undefined && named !== 'localhost') return [named]
    const hasIpv6 = domain === 'ipv6' || (domain === undefined && machine.addresses().includes('::1'))
    if (named === undefined && this.line) return [hasIpv6 ? '::' : '0.0.0.0']
    return this.#withinLimit(['127.0.0.1', ...(hasIpv6 ? ['::1'] : [])].filter(isInDomain))
  }

  /** `max_connections` would apply to each address separately. */
  #withinLimit(hosts: string[]): string[] {
    return this.get('max_connections')?.number() ? hosts.slice(0, 1) : hosts
  }

  #is(option: string): boolean {
    return this.get(option)?.flag() ?? false
  }
}

const noAuthority = 'it needs cafile, or a capath that was prepared with openssl rehash'
const needsRequire = 'it needs require_certificate true, or psk_hint'
const alsoIpv4 = 'godwit would also accept IPv4 clients; name one IPv6 address, or none for both versions'
