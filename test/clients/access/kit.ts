import { BusyError, type PasswordHasher, type PasswordWork } from '../../../src/base/host.ts'
import type { Credentials } from '../../../src/clients/access/identity.ts'
import { PasswordCheck } from '../../../src/clients/access/login/passwords.ts'
import { digests } from '../../../src/base/platform/passwords/digests.ts'
import { blockingHasher } from '../../../src/base/platform/passwords/password-work.ts'
import { SeededRandom } from '../../support/random.ts'

/** Computes hashes and records the cost of each. */
export class CountingHasher implements PasswordHasher {
  readonly costs: string[] = []
  busy = false

  hash(work: PasswordWork): Promise<Uint8Array> {
    if (this.busy) return Promise.reject(new BusyError('too many'))
    this.costs.push(costOf(work))
    return blockingHasher.hash(work)
  }

  /** The cost since the last call. */
  take(): string[] {
    return this.costs.splice(0)
  }
}

function costOf(work: PasswordWork): string {
  const sizes = `password ${work.password.length} salt ${work.salt.length}`
  if (work.kind === 'argon2id') return `argon2id ${work.memoryKiB} ${work.passes} ${work.lanes} ${work.bytes} ${sizes}`
  if (work.kind === 'bcrypt') return `bcrypt ${work.cost} ${sizes}`
  if (work.kind === 'digest') return `${work.digest} ${sizes}`
  return `${work.digest} ${work.iterations} ${work.bytes} ${sizes}${work.retry ? ' twice' : ''}`
}

export function checkOf(hasher: PasswordHasher, most?: number): PasswordCheck {
  return new PasswordCheck(hasher, digests, new SeededRandom(1), most)
}

export function credentialsOf(username?: string, password?: string, more: Partial<Credentials> = {}): Credentials {
  return {
    clientId: 'c1',
    username,
    password: password === undefined ? undefined : Buffer.from(password),
    remote: '192.0.2.7:4711',
    protocol: 'tcp',
    ...more,
  }
}
