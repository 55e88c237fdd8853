import { z } from 'zod'
import { wholeNumber } from '../../../admin/api/fields.ts'
import { expression } from '../expression.ts'
import { fileName } from '../schema-parts.ts'
import { isSecretPath, shownUrl, hidden } from '../secrets.ts'
import { lazyModule } from '../../../base/platform/process/descriptors.ts'
import { targetOf, httpShape, urlOf } from './http.ts'
import { type EntryContext, outputKind } from './kind.ts'

const sinkModule = lazyModule(() => import('../../../outputs/http/webhook.ts'))

const example = 'https://HOST/PATH'

export const webhookKind = outputKind({
  name: 'webhook',
  example,
  shape: {
    body: expression.optional().describe('Expression for the request body. Default: the whole message as JSON.'),
    concurrency: wholeNumber(1, 64)
      .optional()
      .describe(
        'Maximum number of concurrent requests. Each topic has at most one request in flight, which ' +
          'preserves its order. Default: 1.',
      ),
    secretFile: fileName
      .optional()
      .describe('File that contains the signing key, such as `whsec_…`. During key rotation, list one key per line.'),
    urlFile: fileName
      .optional()
      .describe('File that contains the full URL, if the URL is secret. `to` then names only the server.'),
    successCodes: z
      .array(wholeNumber(300, 499), 'must be a list of HTTP statuses, like [302]')
      .optional()
      .describe('HTTP status codes other than 2xx that confirm a message, such as `[302]` for Google Apps Script.'),
    ...httpShape,
  },
  accepts: (to) => /^https?:/i.test(to),
  target(values, entry) {
    const server = urlOf(values.to, example, entry)
    const url = server && (values.urlFile === undefined ? server : secretUrl(values.urlFile, server, entry))
    if (!url) return undefined
    const isPathSecret = url !== server || isSecretPath(url.pathname)
    const to = isPathSecret ? `${url.origin}/${hidden}` : url.origin + url.pathname + shownUrl(url.search)
    const target = { ...targetOf(url, to, 'Bearer', values, entry), successCodes: values.successCodes }
    const settings = {
      body: values.body === undefined ? undefined : entry.expression('body', values.body),
      each: entry.each,
      batch: values.batch ?? 1,
      concurrency: values.concurrency ?? 1,
      keys: values.secretFile === undefined ? [] : keysOf(values.secretFile, entry),
    }
    return {
      to,
      batch: 1,
      // Consecutive batches mostly have the same topics, so they could not be sent at the same time.
      requests: settings.batch > 1 ? settings.concurrency : 1,
      async loadSink() {
        const { webhookSink } = await sinkModule()
        return (context) => webhookSink(target, settings, context)
      },
    }
  },
})

function secretUrl(name: string, server: URL, entry: EntryContext): URL | undefined {
  const text = entry.secret('urlFile', name)?.trim()
  if (text === undefined) return undefined
  const url = URL.canParse(text) ? new URL(text) : undefined
  if (url?.href.startsWith(`${server.origin}/`)) return url
  return void entry.wrong('urlFile', `${name} must contain a URL that begins with ${server.origin}/`)
}

/** Standard Webhooks writes a key of 24 to 64 bytes in Base64. Its libraries accept it without the prefix too. */
function keysOf(name: string, entry: EntryContext): Buffer[] {
  const texts = entry.file('secretFile', name, true)?.trim().split(/\s+/) ?? []
  const keys = texts.map((text) => Buffer.from(/^(?:whsec_)?([A-Za-z\d+/]+={0,2})$/.exec(text)?.[1] ?? '', 'base64'))
  if (keys.some(({ length }) => length < 24 || length > 64))
    entry.wrong(
      'secretFile',
      `${name} must contain "whsec_" and 24 to 64 bytes in Base64, as from: echo "whsec_$(openssl rand -base64 32)"`,
    )
  return keys
}
