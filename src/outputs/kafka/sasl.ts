import type { Bytes, Random } from '../../base/host.ts'
import { asBuffer } from '../../base/message/bytes.ts'
import { scramProofs } from '../../base/platform/passwords/scram-proofs.ts'
import { SetupError } from './failures.ts'

export interface Credentials {
  readonly mechanism: 'PLAIN' | 'SCRAM-SHA-256' | 'SCRAM-SHA-512'
  readonly username: string
  readonly password: string
}

/** Fewer would make the password easy to guess from the proof (RFC 7677), and more would occupy a thread for long. */
const scramIterations = { least: 4096, most: 1_000_000 }

/**
 * The client's side of PLAIN (RFC 4616) and SCRAM (RFC 5802). As in Kafka, the password is not normalized.
 * @param exchange sends a message, and gives the server's answer
 */
export async function authenticate(
  { mechanism, username, password }: Credentials,
  random: Random,
  exchange: (data: Bytes) => Promise<Bytes>,
): Promise<void> {
  const ask = async (text: string): Promise<string> => asBuffer(await exchange(Buffer.from(text))).toString()
  if (mechanism === 'PLAIN') return void (await ask(`\0${username}\0${password}`))

  const ownNonce = asBuffer(random.bytes(18)).toString('base64url')
  const first = `n=${username.replaceAll('=', '=3D').replaceAll(',', '=2C')},r=${ownNonce}`
  const challenge = await ask(`n,,${first}`)
  const [, nonce = '', salt = '', count] = /^r=([^,]+),s=([^,]+),i=(\d+)/.exec(challenge) ?? []
  if (!nonce.startsWith(ownNonce)) throw new SetupError(`the server's challenge for ${mechanism} is invalid`)
  const iterations = Number(count)
  const { least, most } = scramIterations
  if (iterations < least || iterations > most)
    throw new SetupError(`the server asks for ${iterations} SCRAM iterations; ${least} to ${most} are allowed`)

  const final = `c=biws,r=${nonce}`
  const digest = mechanism === 'SCRAM-SHA-256' ? 'sha256' : 'sha512'
  const key = { digest, password, salt: Buffer.from(salt, 'base64'), iterations } as const
  const proofs = await scramProofs(key, `${first},${challenge},${final}`)
  const [verdict = ''] = (await ask(`${final},p=${proofs.client}`)).split(',')
  if (verdict.startsWith('e=')) throw new SetupError(`authentication failed: ${verdict.slice(2)}`)
  if (verdict !== `v=${proofs.server}`) throw new SetupError('the server has not proved that it knows the password')
}
