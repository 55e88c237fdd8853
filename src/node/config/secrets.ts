// What messages and lists of settings may show of the values that an operator has given.

/** Text in place of a secret. */
export const hidden = '(hidden)'

/** Shorter texts, such as `off`, are shown at any key. */
export const minSecretLength = 5

/** Whether a key, flag or variable takes a secret, or the name of a file with one, where it may be pasted by mistake. */
export function isSecretName(name: string): boolean {
  return /((token|secret|password|passphrase|headers|jwks)[^.]*|tokens\.\d+(\.file)?|http\.body|(^|[.-])key|(^|\.)psk([._]file)?)$/i.test(
    name,
  )
}

const secretShapes = [
  // A value with its name: the connection string of a database, a header, or a line that YAML has joined to another.
  /(token|secret|password|passphrase|bearer)[\s:=]+[^\s:=]/i,
  /-----BEGIN|godwit-join-|eyJ[\w-]{8}|\$argon2|\$2[aby]\$|PBKDF2\$|pbkdf2_sha256\$|SCRAM-SHA-256\$/,
]

/** Whether a text looks like a secret, or like an address with one. */
export function mayBeSecret(text: string): boolean {
  const colon = text.indexOf(':')
  const query = text.indexOf('?')
  const hasPassword = colon >= 0 && text.includes('@', colon)
  const hasQuery = query >= 0 && (text.includes('://') || text.includes('=', query))
  return hasPassword || hasQuery || secretShapes.some((shape) => shape.test(text)) || isRandom(text)
}

/** Such as an admin token, which has 43 characters of base64url. */
function isRandom(text: string): boolean {
  return text.split(/[^\w+-]/).some((word) => word.length >= 32 && /[a-z]/.test(word) && /[A-Z]/.test(word))
}

/** Whether the path of a URL may contain a key, as those of many webhooks do. */
export function isSecretPath(path: string): boolean {
  return mayBeSecret(path) || path.split('/').some((part) => /^[\w-]{20,}$/.test(part) && /\d/.test(part))
}

/** The value of any other header may be a secret. */
export function isPlainHeader(name: string): boolean {
  return /^(content-type|user-agent)$/i.test(name)
}

/** Whether the name of a file that cannot be read is evidently a path, and not the secret that belongs into the file. */
export function isPath(text: string): boolean {
  return /^(\.{0,2}\/|[a-z]:\\)|\.[a-z]{2,5}$/i.test(text) && /^[\p{L}\d _./\\:-]+$/u.test(text) && !mayBeSecret(text)
}

/** Hides the user, password, query and fragment of a URL, which need not be valid. */
export function shownUrl(url: string): string {
  const start = /^\s*[a-z][a-z\d+.-]*:\/\//i.exec(url)?.[0] ?? ''
  const [end, cut] = [url.lastIndexOf('@'), url.search(/[?#]/)]
  // It is not known whether a password contains "?" or a query contains "@".
  if (cut >= 0 && cut < end) return start + hidden
  const address = end < 0 ? url : `${start}${hidden}${url.slice(end)}`
  return address.replace(/([?#]).*/s, `$1${hidden}`)
}

/** The library quotes the text at the mistake, and a secret may begin with "!", "*", "|" or "%". */
export function yamlFault({ code, message }: { readonly code?: string; readonly message: string }): string {
  const [start = ''] = message.split(': ', 1)
  const quotes = /^(Invalid escape sequence|Unknown directive|Unsupported YAML version|Verbatim tags|The \S+ tag)/.test(
    start,
  )
  return `YAML: ${quotes ? (code ?? 'not valid').toLowerCase().replaceAll('_', ' ') : start}`
}
