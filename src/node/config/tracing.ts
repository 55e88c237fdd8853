import { z } from 'zod'
import type { ParsedFile } from './file.ts'
import { besideFile, type ReadFile, tryRead } from './files.ts'
import { parseHeaders } from './http-headers.ts'
import { fileName, object } from './schema-parts.ts'
import type { Problem } from './problem.ts'

/** Where spans are sent, and which messages are traced. */
export interface TracingConfig {
  readonly url: string
  readonly headers: Readonly<Record<string, string>>
  /** Share of the messages without trace context, 0 to 1. */
  readonly sampleRatio: number
}

const ratio = 'must be a number from 0 to 1'

const tracingShape = {
  // Checked in `urlOf`: errors of the schema show the value, which may contain a password.
  endpoint: z
    .string('must be a URL like http://127.0.0.1:4318')
    .describe(
      'URL of an OpenTelemetry collector that accepts OTLP over HTTP, such as `http://127.0.0.1:4318`. Without a path, `/v1/traces` is added.',
    ),
  sampleRatio: z
    .number(ratio)
    .min(0, ratio)
    .max(1, ratio)
    .default(0.01)
    .describe(
      'Fraction of messages to trace when the publisher sends no `traceparent`. Otherwise, the `traceparent` decides.',
    ),
  headersFile: fileName
    .optional()
    .describe('File that contains HTTP headers for the collector, such as `Authorization: Bearer …`, one per line.'),
}

export const tracingSchema = object(tracingShape, 'a map with an endpoint')

/** Reads the file with headers. Adds mistakes to `problems`. */
export function tracingOf(
  file: ParsedFile | undefined,
  readFile: ReadFile,
  problems: Problem[],
): TracingConfig | undefined {
  const values = file?.values.tracing
  if (!file || !values) return undefined
  const { endpoint, sampleRatio, headersFile } = values
  const wrong = (message: string, key = 'headersFile'): void => {
    problems.push({ ...file.where(['tracing', key]), message })
  }
  const url = urlOf(endpoint)
  if (url === undefined) wrong('must be a URL like http://127.0.0.1:4318, without user and password', 'endpoint')
  const source = headersFile && besideFile(file.source, headersFile)
  const text = (source && tryRead(readFile, source, true, wrong)) ?? ''
  const headers = parseHeaders(text, (line, message) => wrong(`${source}:${line}: ${message}`))
  return { url: url ?? '', headers: Object.fromEntries(headers), sampleRatio }
}

function urlOf(endpoint: string): string | undefined {
  const url = URL.parse(endpoint)
  if (!url || !/^https?:$/.test(url.protocol) || url.username !== '' || url.password !== '') return undefined
  // As in other programs: a URL without a path is the base of the collector.
  if (url.pathname === '/') url.pathname = '/v1/traces'
  return url.href
}
