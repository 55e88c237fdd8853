import type { ConfigFile } from '../config/load.ts'

/**
 * Whether another broker's users without a password can only be users with certificates here. Otherwise they may log in with a token,
 * a database or a service, which `certificate: true` would prevent.
 */
export function takesCertificateUsers({ values: { auth } }: ConfigFile): boolean {
  return auth?.certificate !== undefined && (auth.jwt ?? auth.sql ?? auth.http) === undefined
}
