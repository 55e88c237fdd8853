import { join, resolve } from 'node:path'
import type { Bytes, Random } from '../../host.ts'
import { claimFile, ClusterIdentityError, readSecret } from '../identity/secret-files.ts'

const keyBytes = 32

/**
 * The key in the data directory from which the SCRAM salts for unknown users are derived; created if it does not exist. It must stay
 * the same, because salts that change at a restart would show which users do not exist.
 * @throws ClusterIdentityError, which names the file
 */
export function openDecoyKey(data: string, random: Random): Bytes {
  const file = join(resolve(data), 'decoy-key')
  let text = readSecret(file)
  if (text === undefined) {
    text = Buffer.from(random.bytes(keyBytes)).toString('hex')
    claimFile(file, text)
  }
  const key = Buffer.from(text, 'hex')
  if (key.length !== keyBytes)
    throw new ClusterIdentityError(`${file} is corrupt: delete it, and the next start creates one`)
  return key
}
