import {
  type Identity,
  isExternalSource,
  type Presented,
  userIdentity,
  type UserTraits,
} from '../clients/access/identity.ts'
import { hasOnlyCertificate } from '../clients/access/login/no-password.ts'
import { type Rotation, rotationOf } from '../clients/access/login/old-password.ts'
import type { PasswordUser } from '../clients/access/login/passwords.ts'
import { verifierText, type ScramVerifier } from '../clients/access/login/scram.ts'
import { isSameSql } from '../clients/access/login/sql-database.ts'
import type { AuthConfig } from './config/auth.ts'
import type { AuthStep } from './config/auth-schema.ts'
import { storedUserOf, type UserLookup } from './stored-users.ts'

/**
 * After a reload: decides which connected clients stay logged in, because their credentials would still be accepted.
 * @param before the configuration that has accepted them
 * @param rehashed new hash → the weak one that it has replaced, for the same password
 * @returns gives the current identity for an earlier one; undefined: the client must log in again
 */
export function reviewOf(
  before: AuthConfig | undefined,
  after: AuthConfig | undefined,
  rehashed: ReadonlyMap<string, string>,
): (identity: Identity) => Identity | undefined {
  const isSame = (was: PasswordUser['password'] | undefined, now: PasswordUser['password'] | undefined): boolean =>
    was !== undefined && now !== undefined && (was.text === now.text || rehashed.get(now.text) === was.text)
  const stays = same(before, after)
  const keys = new Set(after?.jwt?.keys.map((key) => JSON.stringify(key)))
  return (identity) => {
    if (!after || !before) return identity
    const { user, source } = identity
    const [was, now] = [before.users?.users.get(user), after.users?.users.get(user)]
    switch (source) {
      case 'users': {
        const own = identity.oldPasswordOf ? was?.oldPassword : was?.password
        if (now && isSame(own, now.password)) return renewed(identity, now)
        return now && isSame(own, now.oldPassword) ? renewed(identity, now, rotationOf(now)) : undefined
      }
      case 'scram':
        return now && after.scram && isSameVerifier(was?.scram, now.scram) ? renewed(identity, now) : undefined
      case 'mosquitto': {
        const there = after.mosquitto?.get(user)
        return there && isSame(before.mosquitto?.get(user)?.password, there.password) ? identity : undefined
      }
      case 'jwt':
        return stays.jwt && (after.jwt?.source || keys.has(JSON.stringify(identity.signedWith))) ? identity : undefined
      case 'http': {
        // The response may have lacked the tenant that is needed now.
        const mayLackTenant = identity.tenant === undefined && after.http?.needsTenant && !before.http?.needsTenant
        return stays.http && !mayLackTenant ? identity : undefined
      }
      default:
        return stays[source] ? identity : undefined
    }
  }
}

/**
 * Whether another method would now check a client before the one that has accepted it. The client must then authenticate again,
 * because its password is not kept, and the response of a database or a service is not known.
 */
export function isOvertaken(
  { source, user, tenant, storedSecret }: Identity,
  { password, transport }: Presented,
  before: AuthConfig,
  after: AuthConfig,
  stored: UserLookup,
): boolean {
  if (source === 'scram' || before === after) return false
  const listed = isExternalSource(source) ? after.users?.users.get(user) : undefined
  if (listed && hasOnlyCertificate(listed) && (tenant === undefined || tenant === listed.tenant)) return true
  const own = storedSecret === undefined ? source : 'stored'
  if (after.order[0] === own) return false
  const name = password?.username
  // For a file or the store, only a name that is new in it counts.
  const knows = (auth: AuthConfig, step: Step): boolean => {
    if (step === 'users') return name !== undefined && auth.users?.users.get(name)?.password !== undefined
    if (step === 'mosquitto') return name !== undefined && auth.mosquitto?.has(name) === true
    return step !== 'stored' || (name !== undefined && storedUserOf(auth, stored, name)?.password !== undefined)
  }
  const earlier = (auth: AuthConfig): Step[] => {
    const steps: Step[] = [...auth.order]
    steps.splice(Math.max(steps.indexOf('users'), steps.indexOf('mosquitto')) + 1, 0, 'stored')
    return steps.slice(0, Math.max(0, steps.indexOf(own))).filter((step) => knows(auth, step))
  }
  return earlier(after).some((step) => {
    if (earlier(before).includes(step)) return false
    if (step === 'certificate' || step === 'psk') return transport[step] !== undefined
    return step === 'jwt' ? password?.isToken === true : step === 'http' || name !== undefined
  })
}

type Step = AuthStep | 'stored'

/** For clients that are in no file: whether the settings that have accepted them are unchanged. */
function same(before: AuthConfig | undefined, after: AuthConfig | undefined) {
  const [was, now] = [before?.jwt, after?.jwt]
  return {
    jwt:
      was?.source?.url === now?.source?.url &&
      was?.issuer === now?.issuer &&
      was?.audience === now?.audience &&
      JSON.stringify(was?.claims) === JSON.stringify(now?.claims),
    certificate: before?.certificate === after?.certificate,
    psk: after?.psk === true,
    sql: isSameSql(before?.sql, after?.sql),
    http: before?.http?.url === after?.http?.url && before?.http?.body === after?.http?.body,
  }
}

/** A connected client cannot change its tenant. */
function renewed(identity: Identity, now: UserTraits, oldPasswordOf?: Rotation): Identity | undefined {
  const { user, source, tenant, newPasswordOf } = identity
  const rotation = { ...(oldPasswordOf && { oldPasswordOf }), ...(newPasswordOf !== undefined && { newPasswordOf }) }
  return tenant === now.tenant ? { groups: [], ...userIdentity(user, now, source), ...rotation } : undefined
}

function isSameVerifier(was: ScramVerifier | undefined, now: ScramVerifier | undefined): boolean {
  return was !== undefined && now !== undefined && verifierText(was) === verifierText(now)
}
