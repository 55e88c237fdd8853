import { type Identity, userIdentity, type UserTraits } from '../peers/access/identity.ts'
import { type Rotation, rotationOf } from '../peers/access/login/old-password.ts'
import type { PasswordUser } from '../peers/access/login/passwords.ts'
import { verifierText, type ScramVerifier } from '../peers/access/login/scram.ts'
import { isSameSql } from '../peers/access/login/sql-database.ts'
import type { AuthConfig } from './config/auth.ts'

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
      default:
        return stays[source] ? identity : undefined
    }
  }
}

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
    http: before?.http?.url === after?.http?.url,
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
