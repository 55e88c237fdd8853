const host = String.raw`(?:\[[\da-f:.]+\]|[\w.%-]+)(?::\d{1,5})?`
// `URL` refuses a list of hosts. No `@` after them: it would be the end of a password that contains `/` or `?`.
const shape = new RegExp(
  String.raw`^(postgres(?:ql)?://)(?:([^:/?\s]*)(?::([^/?]*))?@)?(${host}(?:,${host})*)(/[^?@#\s]*)?(?:\?([^@#\s]*))?$`,
  'i',
)

export const replicaUrlText = 'must be a URL like postgres://user@host:5432/database'

/** Takes the password out of the URL of a database. A string says what is wrong, without quoting the URL. */
export function splitPassword(text: string): { readonly url: string; readonly password: string | undefined } | string {
  const [, scheme, user, password, hosts = '', path = '', query = ''] = shape.exec(text.trim()) ?? []
  if (scheme === undefined) return `${replicaUrlText}, with special characters in percent-encoding`
  const ports = [...hosts.matchAll(/:(\d+)(?:,|$)/g)].map(([, port]) => Number(port))
  if (ports.some((port) => port < 1 || port > 65_535)) return 'must have ports from 1 to 65535'
  if (!hosts.split(',').every((one) => URL.canParse(`${scheme}${one}`))) return replicaUrlText
  if ([...new URLSearchParams(query).keys()].some((name) => /password/i.test(name)))
    return 'must not have a password as a parameter: use passwordFile'
  try {
    const url = `${scheme.toLowerCase()}${user ? `${user}@` : ''}${hosts}${path}${query && `?${query}`}`
    decodeURIComponent(url)
    return { url, password: password ? decodeURIComponent(password) : undefined }
  } catch {
    return 'has a % that starts no percent-encoding: write %25'
  }
}
