import { z } from 'zod'
import { duration } from '../../../admin/api/fields.ts'
import type { HttpTarget } from '../../../outputs/http/http-sink.ts'
import { version } from '../../../base/version.ts'
import { isHeader, parseHeaders } from '../http-headers.ts'
import { fileName, flag, headerMap } from '../schema-parts.ts'
import { isPlainHeader, minSecretLength } from '../secrets.ts'
import type { EntryContext } from './kind.ts'

// What the kinds that use HTTP have in common.

export const httpShape = {
  headers: headerMap.optional().describe('HTTP headers to send with each request.'),
  headersFile: fileName.optional().describe('File that contains secret headers such as `X-Api-Key: …`, one per line.'),
  tokenFile: fileName.optional().describe('File that contains a token for the `Authorization` header.'),
  username: z
    .string('must be a string')
    .regex(/^[^:]+$/, 'must be a name without ":"')
    .optional()
    .describe('User name for basic authentication.'),
  passwordFile: fileName.optional().describe('File that contains the password for `username`.'),
  ca: fileName.optional().describe('CA certificates (PEM) used to verify the server, instead of the system CAs.'),
  timeoutMs: duration(100, 600_000, 'milliseconds')
    .default(30_000)
    .describe('Response timeout. When it expires, the request is retried.'),
  strictOrder: flag
    .optional()
    .describe(
      'Holds back later messages while one is failing, instead of sending them to find out whether that ' +
        'message is at fault. Default: false.',
    ),
}

type HttpValues = z.output<z.ZodObject<typeof httpShape>>

const ownHeaders = /^(content-length|transfer-encoding|connection|upgrade|expect|webhook-(id|timestamp|signature))$/

/** `to` as a URL. Undefined: a mistake is reported. */
export function urlOf(to: string, example: string, entry: EntryContext): URL | undefined {
  const url = URL.parse(to)
  if (!url?.hostname) return void entry.wrong('to', `must be a URL like ${example}`)
  if (url.username === '' && url.password === '') return url
  return void entry.wrong('to', 'must not contain a user or password: use username and passwordFile')
}

/** @param scheme the word before the token in `Authorization` */
export function targetOf(
  url: URL,
  shownUrl: string,
  scheme: string,
  values: HttpValues,
  entry: EntryContext,
): HttpTarget {
  const headers = new Map<string, string>()
  const secrets = shownUrl === url.href ? [] : [url.pathname, url.search.slice(1)]
  const add = (key: string | string[], name: string, value: string): void => {
    if (!isHeader(name, value)) entry.wrong(key, 'must be a header of printable ASCII characters')
    else if (ownHeaders.test(name)) entry.wrong(key, `the header ${name} is set by godwit`)
    else if (headers.has(name)) entry.wrong(key, `the header ${name} is set twice`)
    headers.set(name, value)
  }
  const addSecret = (key: string | string[], name: string, value: string): void => {
    add(key, name, value)
    secrets.push(value, value.slice(value.indexOf(' ') + 1))
  }
  const { headersFile, tokenFile, username, passwordFile } = values
  for (const [name, value] of Object.entries(values.headers ?? {}))
    if (/^(proxy-)?authorization$/i.test(name))
      entry.wrong('headers', `${name} is a secret: use tokenFile or headersFile`)
    else (isPlainHeader(name) ? add : addSecret)(['headers', name], name.toLowerCase(), String(value))
  const text = (headersFile && entry.file('headersFile', headersFile, true)) ?? ''
  const wrongLine = (line: number, message: string): void =>
    entry.wrong('headersFile', `${headersFile}:${line}: ${message}`)
  for (const [name, value] of parseHeaders(text, wrongLine)) addSecret('headersFile', name, value)
  const token = tokenFile && entry.secret('tokenFile', tokenFile)?.trim()
  if (token) addSecret('tokenFile', 'authorization', `${scheme} ${token}`)
  if (username === undefined && passwordFile !== undefined) entry.wrong('passwordFile', 'requires "username"')
  if (username !== undefined) {
    const password = (passwordFile && entry.secret('passwordFile', passwordFile)) ?? ''
    addSecret('username', 'authorization', `Basic ${Buffer.from(`${username}:${password}`).toString('base64')}`)
    secrets.push(password)
  }
  return {
    url: url.href,
    shownUrl,
    headers: { 'user-agent': `godwit/${version}`, ...Object.fromEntries(headers) },
    ca: authoritiesOf(url.protocol === 'https:', values.ca, entry),
    timeoutMs: values.timeoutMs,
    strictOrder: values.strictOrder,
    secrets: secrets.filter((secret) => secret.length >= minSecretLength),
  }
}

export function authoritiesOf(isTls: boolean, name: string | undefined, entry: EntryContext): string | undefined {
  if (name === undefined) return undefined
  if (!isTls) entry.wrong('ca', 'has no effect, because the URL in to does not use TLS')
  const pem = entry.file('ca', name, false)
  if (pem?.includes('-----BEGIN CERTIFICATE-----') === false)
    entry.wrong('ca', `${name} contains no "-----BEGIN CERTIFICATE-----"`)
  return pem
}
