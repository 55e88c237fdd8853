import type { ConnectionSettings } from '../../../outputs/kafka/connection.ts'
import type { DialTls } from '../../../base/platform/net/dial.ts'
import { lazyModule } from '../../../base/platform/process/descriptors.ts'
import { expression } from '../expression.ts'
import { flag, nonEmptyText, oneOf } from '../schema-parts.ts'
import { authoritiesOf, httpShape, urlOf } from './http.ts'
import { outputKind } from './kind.ts'

const modules = lazyModule(() =>
  Promise.all([import('../../../outputs/kafka/sink.ts'), import('../../../base/platform/net/dial.ts')]),
)

const example = 'kafka://HOST:9092/TOPIC'
const mechanisms = ['PLAIN', 'SCRAM-SHA-256', 'SCRAM-SHA-512'] as const
const compressions = ['none', 'gzip', 'snappy', 'lz4'] as const

export const kafkaKind = outputKind({
  name: 'kafka',
  example,
  shape: {
    key: expression.optional().describe('Expression for the key, which selects the partition. Default: the topic.'),
    value: expression.optional().describe('Expression for the value. Default: the payload.'),
    compression: oneOf(compressions).default('none').describe('Compression codec for batches.'),
    idempotent: flag
      .optional()
      .describe('Set to `false` for a server that does not support idempotent writes. Default: `true`.'),
    sasl: oneOf(mechanisms).optional().describe('SASL mechanism for `username`. Default: `PLAIN`.'),
    username: nonEmptyText.optional().describe('User name for SASL.'),
    passwordFile: httpShape.passwordFile,
    ca: httpShape.ca,
    timeoutMs: httpShape.timeoutMs,
  },
  accepts: (to) => /^kafkas?:/.test(to),
  target({ to, key, value, compression, idempotent = true, sasl, username, passwordFile, ca, timeoutMs }, entry) {
    const [, scheme, hosts, topic] = /^(kafkas?):\/\/([^/?#]+)\/([\w.-]{1,249})$/.exec(to) ?? []
    if (hosts === undefined || topic === undefined) return void entry.wrong('to', `must be a URL like ${example}`)
    const brokers = []
    for (const host of hosts.split(',')) {
      const url = urlOf(`kafka://${host}`, example, entry)
      if (url === undefined) return undefined
      brokers.push({ host: url.hostname.replace(/^\[|\]$/g, ''), port: Number(url.port || 9092) })
    }
    if (username && !passwordFile) entry.wrong('username', 'requires "passwordFile"')
    if (!username && (passwordFile || sasl)) entry.wrong(sasl ? 'sasl' : 'passwordFile', 'requires "username"')
    const password = (passwordFile && entry.secret('passwordFile', passwordFile)) ?? ''
    const authorities = authoritiesOf(scheme === 'kafkas', ca, entry)
    const tls: DialTls = { ca: authorities === undefined ? undefined : [authorities], verifyHost: true }
    const settings = {
      clientId: `godwit-${entry.name}`,
      brokers,
      topic,
      sasl: username === undefined ? undefined : { mechanism: sasl ?? 'PLAIN', username, password },
      compression,
      isIdempotent: idempotent,
      timeoutMs,
      each: entry.each,
      key: key === undefined ? undefined : entry.expression('key', key),
      value: value === undefined ? undefined : entry.expression('value', value),
    }
    return {
      to,
      batch: 500,
      async loadSink() {
        const [{ KafkaSink }, { dialBroker }] = await modules()
        const dial: ConnectionSettings['dial'] = (address, opened, failed) =>
          dialBroker(`${scheme}://${address}`, tls, opened, failed)
        return (context) => new KafkaSink({ ...settings, dial }, context)
      },
    }
  },
})
