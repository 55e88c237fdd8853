import { expect, test } from 'vitest'
import { finish } from '../../../src/base/util/steps.ts'
import { comparedSettings } from '../../../src/node/compared-settings.ts'
import { AuthFiles } from '../../support/auth.ts'

const http = (body: unknown, url = 'https://host/') => ({ http: { url, body } })
const headers = (given: object) => ({ http: { url: 'https://host/', headers: given } })
const sql = (hash: object) => ({ sql: { url: 'postgres://u@db/d', query: 'select $1', hash } })
const configOf = (auth: object) => new AuthFiles().config(JSON.stringify({ auth }))

test.each([
  [http({ a: { b: 'planted ${zone}' } }), /auth\.http\.body\.a\.b: \$\{zone\} is not a supported placeholder/],
  [http({ a: '${client_attrs.x}' }), /\$\{client_attrs\.x\} is not/],
  [http({ a: '${planted' }), /the text after/],
  [http({ '${username}': 'a' }), /name of a field/],
  [http({ a: null }), /has no value/],
  [http('{"key": "planted"}'), /must be a map/],
  [http(['planted']), /must be a map/],
  [http(undefined, 'https://host/?id=${clientid}'), /cannot contain placeholders/],
  [headers({ Authorization: 'planted' }), /auth\.http\.headers\.Authorization: is a secret/],
  [headers({ a: 'planted\r\nb: c' }), /printable ASCII/],
  [headers({ a: 'planted', A: 'planted' }), /set twice/],
  [headers({ 'Content-Length': 1 }), /set by godwit/],
  [headers({ 'Content-Type': 'application/x-www-form-urlencoded' }), /must be application\/json/],
  [headers({ a: 'planted ${clientid}' }), /cannot contain placeholders/],
  [sql({ algorithm: 'md5' }), /auth\.sql\.hash: algorithm md5 needs saltPosition/],
  [sql({ algorithm: 'pbkdf2', iterations: 1 }), /needs macFun/],
])('%j is a configuration error', (auth, message) => {
  expect(() => configOf(auth)).toThrow(message)
  expect(() => configOf(auth)).not.toThrow(/planted/)
})

test.each([
  [http({ a: '${username}', key: 'one' }), http({ key: 'two', a: '${username}' }), true],
  [http({ a: '${username}' }), http({ a: '${clientid}' }), false],
  [http({ a: '${username}' }), http(undefined), false],
  [sql({ algorithm: 'md5', saltPosition: 'prefix' }), sql({ saltPosition: 'prefix', algorithm: 'md5' }), true],
  [sql({ algorithm: 'md5', saltPosition: 'prefix' }), sql({ algorithm: 'md5', saltPosition: 'suffix' }), false],
])('nodes with %j and %j agree: %s', (one, other, isSame) => {
  const [a, b] = [one, other].map((auth) => JSON.stringify(finish(comparedSettings(configOf(auth), {}))))
  expect(a === b).toBe(isSame)
})
