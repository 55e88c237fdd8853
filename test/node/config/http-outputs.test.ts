import { expect, test } from 'vitest'
import { outputDigest } from '../../../src/node/compared-settings.ts'
import { outputGiven } from '../../support/http-outputs.ts'
import { errorText, load } from './given.ts'

const hook = 'https://example.com/hook'
const influx = 'influxdb://db/iot'
const files = { short: 'whsec_s3cretAA', token: 's3cret', other: 'https://other.example/s3cret', odd: 's3cretü' }

test.each<[object, string]>([
  [{ to: 'https://' }, 'to: must be a URL like'],
  [{ to: 'https://ann:s3cret@example.com' }, 'to: must not contain a user or password'],
  [{ to: hook, secretFile: 'short' }, 'secretFile: short must contain "whsec_"'],
  [{ to: hook, urlFile: 'other' }, 'urlFile: other must contain a URL that begins with https://example.com/'],
  [{ to: hook, headers: { Authorization: 's3cret' } }, 'headers: Authorization is a secret'],
  [{ to: hook, headers: { 'Content-Length': 1 } }, 'content-length is set by godwit'],
  [{ to: hook, headers: { a: 'b\nc: s3cret' } }, 'must be a header of printable ASCII'],
  [{ to: hook, headers: { a: { b: 1 } } }, 'headers.a: must be a string'],
  [{ to: hook, headersFile: 'token' }, 'token:1: must be a header like'],
  [{ to: hook, tokenFile: 'odd' }, 'tokenFile: must be a header of printable ASCII'],
  [{ to: hook, tokenFile: 'token', username: 'a' }, 'authorization is set twice'],
  [{ to: hook, passwordFile: 'token' }, 'passwordFile: requires "username"'],
  [{ to: hook, ca: 'token' }, 'ca: token contains no'],
  [{ to: hook, body: 'payload.' }, 'is not a valid expression'],
  [{ to: 'influxdb://db' }, 'to: must be a URL like influxdb://'],
  [{ to: `${influx}?p=s3cret` }, 'without a query'],
  [{ to: influx, ca: 'token' }, 'ca: has no effect'],
  [{ to: influx, org: 'a', retentionPolicy: 'b' }, 'retentionPolicy: cannot be combined with org'],
  [{ to: influx, fields: {} }, 'fields: must define at least one field'],
  [{ to: influx, tags: { time: 'topic' } }, 'tags.time: InfluxDB reserves'],
  [{ to: influx, fields: { 'a\\': 1 } }, 'a backslash'],
])('refuses %j', (settings, wanted) => {
  const text = errorText(outputGiven(settings, files))
  expect(text).toContain(wanted)
  expect(text).not.toContain('s3cret')
})

test.each([
  [hook, 'https://example.com/(hidden)', 1],
  [`${hook}?key=s3cret`, 'https://example.com/(hidden)', 1],
  ['https://example.com', 'https://example.com/', 1],
  ['https://example.com?key=s3cret', 'https://example.com/?(hidden)', 1],
  [`${hook}/${'aB3'.repeat(12)}`, 'https://example.com/(hidden)', 1],
  [influx, influx, 5000],
])('%s is shown as %s', (given, to, batch) => {
  expect(load(outputGiven({ to: given })).outputs).toMatchObject([{ to, batch }])
})

test('nodes tell webhooks apart by a path that is not shown', () => {
  const digestOf = (to: string): string => {
    const config = load(outputGiven({ to }))
    return outputDigest(config.outputs![0]!, config)
  }
  expect(digestOf(hook)).toBe(digestOf(hook))
  expect(digestOf(hook)).not.toBe(digestOf(`${hook}s`))
})
