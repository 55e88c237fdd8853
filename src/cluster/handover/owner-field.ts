import type { SessionRequest } from '../../cluster-port/cluster-port.ts'
import type { RecordReader, RecordWriter } from '../../store/records/codec.ts'

/** The user to whom a session must belong; undefined: any. */
export type RequiredOwner = SessionRequest['claimant']

/** The last field of a frame. It is left out if clients need not log in. */
export function writeOwner(writer: RecordWriter, { user, account }: NonNullable<RequiredOwner>): void {
  writer.u8(user === undefined ? 0 : 1)
  if (user !== undefined) writer.text(user)
  if (account !== undefined) writer.text(account)
}

export function readOwner(reader: RecordReader): RequiredOwner {
  if (reader.left === 0) return undefined
  return { user: reader.u8() === 1 ? reader.text() : undefined, account: reader.left > 0 ? reader.text() : undefined }
}

/** Does the session belong to another user? One without a user may be used by everybody. */
export function isForeign({ username }: { readonly username: string | undefined }, owner: RequiredOwner): boolean {
  return owner !== undefined && username !== undefined && username !== owner.user
}
