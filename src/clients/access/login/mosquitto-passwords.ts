import { isName } from '../identity.ts'
import { ShardedMap } from '../../../base/util/sharded-map.ts'
import { parseHash } from './password-hash.ts'
import type { PasswordUser } from './passwords.ts'
import { finish, itemsPerStep, linesOf, type Steps } from '../../../base/util/steps.ts'

/** An error in a configuration file. */
export interface LineError {
  readonly line: number
  readonly column?: number
  readonly message: string
}

/**
 * Parses a `password_file` of Mosquitto: lines of `name:hash`, and comments that begin with `#`. Spaces around lines
 * and names are ignored. Mosquitto skips invalid lines; here they are errors, as their users could not log in.
 * @param warnings receives users that are listed twice; as in Mosquitto 2.0, the last line is used
 */
export function parseMosquittoPasswords(
  text: string,
  faults: LineError[],
  warnings: LineError[] = [],
): ReadonlyMap<string, PasswordUser> {
  return finish(readMosquittoPasswords([text], faults, warnings))
}

/** As `parseMosquittoPasswords`, in steps. */
export function* readMosquittoPasswords(
  pieces: readonly string[],
  faults: LineError[],
  warnings: LineError[],
): Steps<ReadonlyMap<string, PasswordUser>> {
  const users = new ShardedMap<PasswordUser>()
  const repeated = new Map<string, number[]>()
  let at = 0
  for (const whole of linesOf(pieces)) {
    if (++at % itemsPerStep === 0) yield
    if (whole.startsWith('#') || whole.trim() === '') continue
    const user = parseLine(whole)
    if (typeof user === 'string') faults.push({ line: at, message: user })
    else {
      if (users.has(user.name)) repeated.set(user.name, [])
      users.set(user.name, { password: user.password })
    }
  }
  if (repeated.size > 0) yield* findRepeated(pieces, repeated, warnings)
  return users
}

/**
 * Reads the file a second time for the line numbers of repeated users. Storing a line number for every user would cost
 * memory, and most files have no repeated users.
 */
function* findRepeated(
  pieces: readonly string[],
  repeated: ReadonlyMap<string, number[]>,
  warnings: LineError[],
): Steps<void> {
  let at = 0
  for (const whole of linesOf(pieces)) {
    if (++at % itemsPerStep === 0) yield
    const user = whole.startsWith('#') ? '' : parseLine(whole)
    if (typeof user !== 'string') repeated.get(user.name)?.push(at)
  }
  for (const [name, lines] of repeated) {
    const last = lines.at(-1)!
    const first = lines.length > 5 ? `${lines.slice(0, 4).join(', ')} … ${last}` : lines.join(', ')
    warnings.push({
      line: last,
      message: `user "${name}" is listed on lines ${first}; the password on line ${last} is used`,
    })
  }
}

function parseLine(whole: string): (PasswordUser & { readonly name: string }) | string {
  const colon = whole.indexOf(':')
  // The message must not quote the line, which may contain a password.
  if (colon < 0) return 'no ":" between a name and a hash'
  const name = whole.slice(0, colon).trim()
  if (!isName(name)) return 'no name before ":", or one that MQTT does not allow'
  const password = parseHash(whole.slice(colon + 1).trim())
  return typeof password === 'string' ? `the value for "${name}" ${password}` : { name, password }
}
