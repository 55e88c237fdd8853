import { PskKeys, type PskSettings } from '../../base/platform/tls/psk.ts'
import { definedOnly } from '../../base/util/defined-only.ts'
import { ShardedMap } from '../../base/util/sharded-map.ts'
import { itemsPerStep, linesOf, type Steps } from '../../base/util/steps.ts'
import { isName } from '../../clients/access/identity.ts'
import { besideFile, readFaultText, type ReadPieces } from './files.ts'
import type { RequestedListener } from './listeners.ts'
import type { Problem } from './problem.ts'

// The limits of OpenSSL.
const maxIdentityBytes = 256
const maxKeyBytes = 512

/** Reads the pre-shared keys of each listener, and a shared file only once. Adds mistakes to `problems`. */
export function* pskSettingsOf(
  listeners: readonly RequestedListener[],
  readPieces: ReadPieces,
  problems: Problem[],
): Steps<ReadonlyMap<RequestedListener, PskSettings>> {
  const files = new Map<string, PskKeys>()
  const settings = new Map<RequestedListener, PskSettings>()
  for (const listener of listeners) {
    const psk = listener.tls?.psk
    if (!psk) continue
    const place = listener.where('tls', 'psk', 'file')
    const file = besideFile(place.source, psk.file)
    try {
      if (!files.has(file)) files.set(file, yield* readKeys(file, readPieces, problems))
      settings.set(listener, { keys: files.get(file)!, ...definedOnly({ hint: psk.hint }) })
    } catch (error) {
      problems.push({ ...place, message: `cannot read ${file}: ${readFaultText(error)}` })
    }
  }
  return settings
}

/** Reads lines of `identity:key`, as in the `psk_file` of Mosquitto. @throws as `readPieces` */
function* readKeys(source: string, readPieces: ReadPieces, problems: Problem[]): Steps<PskKeys> {
  const pieces: string[] = []
  // As with private keys, the mode of the file is not checked.
  for (const piece of readPieces(source, false, () => {})) {
    pieces.push(piece)
    yield
  }
  const keys = new ShardedMap<string>()
  let line = 0
  for (const whole of linesOf(pieces)) {
    if (++line % itemsPerStep === 0) yield
    const text = whole.trim()
    if (text === '' || text.startsWith('#')) continue
    // An identity such as urn:imei:1 has colons, and a key has none.
    const colon = text.lastIndexOf(':')
    const identity = text.slice(0, Math.max(colon, 0)).trim()
    const digits = text.slice(colon + 1).trim()
    const key = digits.toLowerCase()
    const message = faultOf(identity, key, keys.get(identity))
    if (message === undefined) keys.set(identity, key)
    else problems.push({ source, line, column: 1, message })
  }
  return new PskKeys(keys)
}

/** The message quotes nothing, because the key may be in any part of a wrong line. */
function faultOf(identity: string, key: string, earlier: string | undefined): string | undefined {
  if (identity === '') return 'the identity and ":" are missing before the key: write the line as IDENTITY:KEY'
  if (!isName(identity) || Buffer.byteLength(identity) > maxIdentityBytes)
    return `the identity must be at most ${maxIdentityBytes} bytes, without control characters`
  if (/:[0-9a-f]{2}$/i.test(identity) && key.length === 2) return 'the key must not contain ":" between its bytes'
  if (!/^[0-9a-f]+$/.test(key))
    return 'the key after ":" must be hexadecimal digits, without 0x, spaces, quotes or a comment'
  if (key.length % 2 > 0) return 'the key has an odd number of digits: complete it, or add a leading 0'
  if (key.length > 2 * maxKeyBytes) return `the key must be at most ${maxKeyBytes} bytes`
  return earlier === undefined || earlier === key ? undefined : 'an earlier line has a different key for this identity'
}
