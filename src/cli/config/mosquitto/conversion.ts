import { stringify } from 'yaml'
import { isLoopback } from '../../../config/listener.ts'
import { limitsOf } from './limits.ts'
import type { ConfLine } from './lines.ts'
import { ConfListener } from './listener.ts'
import { sectionsOf } from './sections.ts'

export interface Conversion {
  /** YAML; undefined when no listener can be converted, because godwit would open its default listeners. */
  readonly config: string | undefined
  readonly warnings: readonly string[]
}

/** What Mosquitto can set for each listener, and godwit only for all. */
type SharedSettings = Pick<ConfListener, 'passwordFile' | 'aclFile' | 'usesIdentity'>

/** Converts the options, and marks each line. A listener that would allow more is left out. @throws ConfigError */
export function convertLines(lines: readonly ConfLine[]): Conversion {
  const { global, listeners } = sectionsOf(lines)
  const all = listeners.map((section) => new ConfListener(section, global))
  const preferred = sharedBy(all.filter(({ unsupportedReason }) => unsupportedReason === undefined))
  const warnings: string[] = []
  const kept = all.filter((listener) => {
    const why = listener.unsupportedReason ?? conflict(listener, preferred)
    if (why === undefined) return true
    listener.line?.mark('unsupported', 'the listener is left out')
    warnings.push(`${listener.url} is left out: ${why}`)
    return false
  })
  const shared = sharedBy(kept)
  const auth = authOf(shared)
  const persistence = global.lines.get('persistence')
  persistence?.mark('converted', 'durability')
  const values = {
    listeners: kept.map((listener) => listener.convert(auth !== undefined)),
    ...(kept.some(({ allowsAnonymous, host }) => allowsAnonymous && !isLoopback(host)) && { allowPublic: true }),
    auth,
    durability: persistence && (persistence.flag() ? 'fsync' : 'memory'),
    limits: limitsOf(global.lines),
  }
  return {
    config: kept.length === 0 ? undefined : stringify(values, { lineWidth: 0 }),
    warnings: [...warnings, ...(auth ? kept.flatMap((listener) => [...newRefusals(listener, shared)]) : [])],
  }
}

function sharedBy(listeners: readonly ConfListener[]): SharedSettings {
  return {
    passwordFile: listeners.find(({ passwordFile }) => passwordFile !== undefined)?.passwordFile,
    aclFile: listeners.find(({ aclFile }) => aclFile !== undefined)?.aclFile,
    usesIdentity: listeners.some(({ usesIdentity }) => usesIdentity),
  }
}

/** Why the listener would allow more with the shared settings. */
function conflict(listener: ConfListener, shared: SharedSettings): string | undefined {
  const { passwordFile = shared.passwordFile, aclFile = shared.aclFile, needsCertificate, usesIdentity } = listener
  if (passwordFile !== shared.passwordFile) return 'an earlier listener has another password_file'
  if (aclFile !== shared.aclFile) return 'an earlier listener has another acl_file'
  if (needsCertificate && !usesIdentity && shared.usesIdentity)
    return 'use_identity_as_username of another listener would apply here too'
  return undefined
}

/** What Mosquitto allowed on the listener, and godwit with `auth` does not. */
function* newRefusals(listener: ConfListener, shared: SharedSettings): Generator<string> {
  const { url, aclFile, passwordFile, allowsAnonymous, needsCertificate } = listener
  if (aclFile !== shared.aclFile) yield `${url}: the acl_file of another listener also applies here`
  if (!allowsAnonymous) return
  if (needsCertificate) yield `${url}: clients with a certificate now need a password from a password_file`
  else if (passwordFile === undefined)
    yield `${url}: clients that send a user name now need a password from a password_file`
}

function authOf({ passwordFile, aclFile, usesIdentity }: SharedSettings): object | undefined {
  const hasFiles = passwordFile !== undefined || aclFile !== undefined
  if (!hasFiles && !usesIdentity) return undefined
  return {
    // Otherwise a client could use a password to get another name than that of its certificate.
    ...(usesIdentity && passwordFile !== undefined && { order: ['certificate', 'mosquitto'] }),
    ...(usesIdentity && { certificate: { user: 'cn' } }),
    ...(hasFiles && { mosquitto: { password_file: passwordFile, acl_file: aclFile } }),
  }
}
