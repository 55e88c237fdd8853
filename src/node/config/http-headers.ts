/** The headers of a file with one on each line, by names in lower case. `wrong` gets no text of it, which may be a secret. */
export function parseHeaders(text: string, wrong: (line: number, message: string) => void): Map<string, string> {
  const headers = new Map<string, string>()
  for (const [index, line] of text.split(/\r\n|\r|\n/).entries()) {
    if (line.trim() === '') continue
    const colon = line.indexOf(':')
    const [name, value] = [line.slice(0, Math.max(colon, 0)).trim(), line.slice(colon + 1).trim()]
    if (isHeader(name, value)) headers.set(name.toLowerCase(), value)
    else wrong(index + 1, 'must be a header like "Name: value"')
  }
  return headers
}

export function isHeader(name: string, value: string): boolean {
  return /^[\w!#$%&'*+.^`|~-]+$/.test(name) && /^[\t\x20-\x7e]*$/.test(value)
}

/** Why `auth.http` cannot send a header, without its value; undefined if it can. @param name in lower case */
export function authHeaderFault(name: string, value: string): string | undefined {
  if (!isHeader(name, value)) return 'must be a header of printable ASCII characters'
  if (/^(content-length|transfer-encoding|connection|upgrade|expect)$/.test(name))
    return `the header ${name} is set by godwit: remove it`
  if (name === 'content-type' && !/^application\/json\s*(;|$)/i.test(value))
    return 'the header content-type must be application/json, because the body is JSON'
  if (value.includes('${')) return `the header ${name} cannot contain placeholders: send the values in auth.http.body`
  return undefined
}
