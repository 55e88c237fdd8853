import { api, type ApiCall } from '../../../admin/api/index.ts'
import { type NameProof, nameProofsOf, proofWarning, type UserChangeKind } from '../../../admin/api/name-proofs.ts'
import { type Io, note, warn } from '../../support/io.ts'
import type { ConfigFile } from '../config/load.ts'
import type { FileFlags } from '../users.ts'
import { brokerOf } from './broker.ts'
import { fileOf, owningConfig } from './file.ts'

export function proofsOfConfig({ values }: ConfigFile): NameProof[] {
  return nameProofsOf([values.auth, ...(values.listeners ?? []).map(({ auth }) => auth)])
}

export async function proofsOfBroker(call: ApiCall): Promise<readonly NameProof[]> {
  return (await call(api.access.users, { limit: 1 })).nameProofs ?? []
}

/** Without its configuration or a broker that uses the users file, none is known. */
export async function proofsOfFile(flags: FileFlags, io: Io): Promise<readonly NameProof[]> {
  const config = owningConfig(flags, io)
  if (config) return proofsOfConfig(config)
  return brokerOf(fileOf(flags, io), flags, io)
    .then((client) => proofsOfBroker(client.call))
    .catch(() => [])
}

/** Says that certificates or pre-shared keys still or again authenticate as these users. */
export function warnOfProofs(
  proofs: readonly NameProof[],
  kind: UserChangeKind,
  users: readonly string[] | number,
  io: Io,
): void {
  const warning = proofWarning(proofs, kind, users)
  if (warning !== undefined) warn(io, warning)
}

/** Says how to undo the revocations that the removal of a user causes. */
export async function noteFingerprints(call: ApiCall, name: string, io: Io): Promise<void> {
  const { items } = await call(api.devices.list, { user: name, limit: 20 })
  for (const { id, user, certificateFingerprint: fingerprint } of items)
    if (user === name && fingerprint !== undefined)
      note(io, `to restore the certificate of ${id} later: godwit bans rm --fingerprint ${fingerprint}`)
}

/** As `noteFingerprints`, if a running broker uses the users file. */
export async function noteFingerprintsOfFile(name: string, flags: FileFlags, io: Io): Promise<void> {
  const client = await brokerOf(fileOf(flags, io), flags, io).catch(() => undefined)
  if (client) await noteFingerprints(client.call, name, io)
}
