import type { LineError } from '../../../clients/access/login/mosquitto-passwords.ts'
import { hasHasherPrefix } from '../../../clients/access/login/password-hash.ts'
import { closest } from '../../../base/platform/text/spelling.ts'
import { attributeLimits } from '../states.ts'
import { damageOf, missingValue } from './cells.ts'

// Which further columns of a list of users become attributes. Each token with the scope read can see attributes, so a
// column that may hold secrets is left out.

const passwordWords = (
  'password passwd passphrase passcode passwort kennwort wachtwoord motdepasse contrasena senha haslo losenord ' +
  'adgangskode salasana jelszo пароль 密码 密碼 パスワード 비밀번호 secret token credential'
).split(' ')
const shortPasswordWords = /(^| )(pass|pwd?|psw|pswd|mdp|clave|heslo|sifre|parola|geheimnis)( |$)/
const otherSecretWords =
  /(keys?|psk|pin|puk|salt|hash|otp|jwt|sas|scram|schlussel|(^| )(auth|ki|opc|cle))\d*( |$)|private|(access|activation|claim|pairing|security|setup|zugangs|pin|puk|auth) ?code|connection ?string/
/** A password hash, a private key, a JWT, a URL with a password, and a connection string with a key. */
const secretValue =
  /^(\$\w[\w-]*|PBKDF2)\$.*\$|PRIVATE KEY-----|\beyJ[\w-]+\.[\w-]+\.|:\/\/[^/\s:]*:[^/\s]+@|(key|password|pwd|token|secret)=/i

/** `WiFi-Paßwort`, `apiKey` and `Contraseña` are `wi fi passwort`, `api key` and `contrasena`. */
function wordsOf(heading: string): string {
  return heading
    .replace(/(?<=\p{Ll})(?=\p{Lu})/gu, ' ')
    .toLowerCase()
    .normalize('NFD')
    .replace(/[\u0300-\u036f]/g, '')
    .normalize('NFC')
    .replaceAll('ß', 'ss')
    .replaceAll('ł', 'l')
    .replace(/[^\p{L}\p{N}]+/gu, ' ')
    .trim()
}

/** Whether the heading is another word for the password, or a misspelt one. */
function mayBePassword(heading: string): boolean {
  const words = wordsOf(heading)
  const joined = words.replaceAll(' ', '')
  if (shortPasswordWords.test(words) || passwordWords.some((word) => joined.includes(word))) return true
  return [joined, ...words.split(' ')].some(
    (word) =>
      closest(word, ['password', 'passwort', 'token']) !== undefined ||
      /^(s[ce]{2}ret|secert|se[ck]rete?|secrt)$/.test(word),
  )
}

export interface FurtherColumn {
  readonly heading: string
  /** The cells that are not empty, each with the password of its row. */
  readonly cells: readonly (readonly [value: string, password: string | undefined])[]
}

/** The name in lower case, so that the spelling of a heading does not matter: `Serial Number` is `serial_number`. */
export function attributeName(heading: string): string {
  return (heading.toLowerCase().match(/[\p{L}\p{M}\p{N}_.-]+/gu) ?? []).join('_')
}

/** @param taken the attributes of earlier columns @returns why the column is no attribute; undefined: it is one */
export function whyIgnored({ heading, cells }: FurtherColumn, taken: readonly string[]): string | undefined {
  const isSecret =
    mayBePassword(heading) ||
    otherSecretWords.test(wordsOf(heading)) ||
    cells.some(([value, password]) => value === password || secretValue.test(value) || hasHasherPrefix(value))
  if (isSecret) return 'it may hold secrets'
  const name = attributeName(heading)
  if (name.length > attributeLimits.nameChars) return `its name has more than ${attributeLimits.nameChars} characters`
  if (taken.includes(name)) return 'an earlier column has the same name'
  return taken.length < attributeLimits.count ? undefined : `a user has at most ${attributeLimits.count} attributes`
}

/** A cell that cannot be used leaves the attribute as it is, and does not keep its row from being imported. */
export function attributesOf(
  line: number,
  places: ReadonlyMap<string, number>,
  valueAt: (at: number) => string | undefined,
  warnings: LineError[],
): Map<string, string> {
  const { valueChars } = attributeLimits
  const attributes = new Map<string, string>()
  for (const [name, at] of places) {
    const value = valueAt(at)
    if (!value) continue
    const fault = value.length > valueChars ? `has more than ${valueChars} characters` : damageOf(value)
    if (fault === undefined) attributes.set(name, value)
    else if (fault !== missingValue) warnings.push({ line, message: `${name} is not imported, as it ${fault}` })
  }
  return attributes
}
