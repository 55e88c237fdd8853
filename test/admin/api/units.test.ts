import { describe, expect, test } from 'vitest'
import { definitionSchemas, plainSettings } from '../../../src/admin/api/destination-settings.ts'
import { storedDefinition } from '../../../src/admin/api/stored-definition.ts'
import { formatAmount, parseAmount, parseDuration, type Unit, unitOfKey } from '../../../src/admin/api/units.ts'
import { changesBetween } from '../../../src/cli/commands/defs/definitions.ts'
import { loadConfig } from '../../../src/node/config/config.ts'
import { keysOf } from '../../../src/node/config/keys.ts'
import { checkOptions, givenLimits, type LimitOptions } from '../../../src/node/config/options.ts'
import { changesOf, settingsOf } from '../../../src/node/config/settings.ts'
import { errorText, load } from '../../node/config/given.ts'

const MiB = 2 ** 20

const spellings: [Unit, number, string[]][] = [
  ['bytes', 20 * MiB, ['20971520', '20M', '20m', '20MB', '20mb', '20 MiB', '20Mi', '20480K', '20 Mbytes']],
  ['bytes', 1536 * MiB, ['1.5G', '1.5 GiB']],
  ['bytes', 2_202_010, ['2.1MB']],
  ['bytes', 512, ['512B', '512 bytes']],
  ['bytes', NaN, ['', 'M', '30s', '5min', '-1M', '1.5', '10.000', '1,5G', '20Mbit', '20M/s', '20i']],
  ['bytes per second', MiB, ['1M', '1MB/s']],
  ['seconds', 30, ['30', '30s', '30 s', '30S', '30sec', '30 seconds', '0.5m', '30000ms']],
  ['seconds', 5400, ['1.5h', '90m', '90min', '90 Minutes', '1h30m', '1h 30min']],
  ['seconds', 3960, ['1.1h']],
  ['seconds', NaN, ['', 's', '20M', '20MB', '1 month', '-1s', '1h30', '1,5h', '3.600s', '1e3s']],
  ['milliseconds', 2000, ['2000', '2000ms', '2s']],
  ['days', 2, ['2', '2d', '2 days', '48h']],
]

test.each(spellings)('%s: %d is written %j', (unit, amount, texts) => {
  for (const text of texts) expect(parseAmount(text, unit), text).toBe(amount)
  if (!Number.isNaN(amount)) expect(parseAmount(formatAmount(amount, unit), unit)).toBe(amount)
})

test('a time in a flag needs a unit and whole seconds', () => {
  expect(['5min', '30', '500ms'].map(parseDuration)).toEqual([300, NaN, NaN])
})

describe('the schema', () => {
  const numbers = [...keysOf()].filter(({ schema }) => {
    const types = [schema, ...(schema.anyOf ?? [])].flatMap(({ type }) => type ?? [])
    // Expressions also take booleans.
    return (types.includes('integer') || types.includes('number')) && !types.includes('boolean')
  })

  // A new key with a number must either take units or be added here.
  const counts =
    /^(\w*(Messages|Connections|Percent|Inflight)|messages\w*|connections|sessions|subscriptions\w*|queues|clientQueues|transactions(PerUser)?|transactionChecks|userProperties|topicAliases|receiveMaximum|deduplicationIds|concurrency|waiting|cacheEntries|priority|atOnce|beforeConnect|perSecond|burst|partitions|prefetch|iterations|maxDeliveries|batch|minVersion|maxQos|qos|protocol|sampleRatio|threads|socketMode)$/

  test('each number is a count, or has a unit in its name', () => {
    const names = numbers.map(({ key }) => key.replace(/.*\./, ''))
    expect(names.filter((name) => unitOfKey(name) === undefined && !counts.test(name))).toEqual([])
  })

  const beside: Record<string, object> = {
    outputs: { filter: 'a', to: 'http://127.0.0.1/' },
    bridges: { url: 'mqtt://127.0.0.1', out: 'a' },
  }
  const amounts = numbers.flatMap(({ key, schema }) => {
    const unit = unitOfKey(key.replace(/.*\./, ''))
    return unit ? [{ key, unit, maximum: schema.maximum ?? NaN }] : []
  })

  function fileWith(key: string, value: unknown): string {
    const path = key.split('.')
    const [section = '', name = ''] = [path[0], path.at(-1)]
    const required = {
      ...beside[section],
      ...(section === 'connectors' && { to: name === 'timeoutMs' ? 'http://127.0.0.1/' : 'mqtt://127.0.0.1' }),
      ...(section === 'replica' && { url: 'postgres://127.0.0.1/a' }),
      ...(section === 'cluster' && { node: 'a', listen: '127.0.0.1:0' }),
      ...(path[1] === 'jwt' && { jwks: 'https://127.0.0.1/', issuer: 'a', audience: 'a' }),
      ...(path[1] === 'http' && { url: 'http://127.0.0.1/' }),
      ...(name === 'bytesBurst' && { bytesPerSecond: 1 }),
    }
    const inner: object = { ...required, [name]: value }
    return JSON.stringify(path.slice(0, -1).reduceRight((map, one) => ({ [one]: map }), inner))
  }

  test('each size and time takes units, and refuses those of the other kind', () => {
    expect(amounts.length).toBeGreaterThan(60)
    for (const { key, unit, maximum } of amounts) {
      const text = formatAmount(maximum, unit).replace(/\d$/, '$&B')
      const [withUnit, plain] = [text, maximum].map((value) =>
        JSON.stringify(load({ file: fileWith(key, value) }), comparable),
      )
      expect(withUnit, key).toBe(plain)
      const wrong = errorText({ file: fileWith(key, unit.startsWith('bytes') ? '30s' : '20M') })
      expect(wrong).toMatch(new RegExp(`${key}: must be .* like \\d`))
    }
  })

  /** A connector keeps its `entry` as it is written. */
  function comparable(key: string, value: unknown): unknown {
    if (key === 'entry') return undefined
    return value instanceof Map ? [...value] : value
  }
})

test.each([
  ['limits: { connectSeconds: 1500ms }', 'a time like 30s, in whole seconds from 1s to 1h, not "1500ms"'],
  ['limits: { connectSeconds: 2h }', 'from 1s to 1h, not "2h"'],
  ['limits: { clientIdBytes: 1M }', 'a size like 16K, from 23 to 65535, not "1M"'],
  ['limits: { queueMessages: 10K }', 'must be a whole number'],
  ['deadLetters: { days: 36h }', 'a time like 7d, in whole days'],
  ['streams: { a: { maxAge: 1.5s } }', 'in whole seconds'],
])('refuses %s', (file, message) => {
  expect(errorText({ file })).toContain(message)
})

test('another spelling changes no setting', () => {
  const settingsIn = (file: string, env: Record<string, string>) => {
    const sources = { flags: { config: 'a.yaml' }, env }
    return settingsOf(loadConfig({ ...sources, readFile: () => file }), sources)
  }
  const output = 'filter: a, to: "http://127.0.0.1/", headers: { timeoutMs: 2s }'
  const before = settingsIn(
    `store: { cacheBytes: 20971520 }\nstreams: { a.b: { key: 'level:2', maxAge: 90m } }\noutputs: { o: { ${output}, timeoutMs: 2000 } }`,
    { GODWIT_LIMITS_STALL_SECONDS: '120' },
  )
  const after = settingsIn(
    `store: { cacheBytes: 20MB }\nstreams: { a.b: { key: 'levels[1]', maxAge: 1.5h } }\noutputs: { o: { ${output}, timeoutMs: 2s } }`,
    { GODWIT_LIMITS_STALL_SECONDS: '2min' },
  )
  expect(changesOf(before, after)).toEqual([])
  expect(after).toContainEqual({ key: 'limits.stallSeconds', value: 120, source: 'GODWIT_LIMITS_STALL_SECONDS' })
  expect(after.find(({ key }) => key === 'outputs.o.headers.timeoutMs')?.value).not.toBe(2000)
})

test('both spellings of a queue give one definition, and other nodes get the earlier one', () => {
  const earlier = { key: 'level:2', ackSeconds: 120, maxBytes: 20 * MiB }
  const given = { key: 'levels[1]', ackSeconds: '2min', maxBytes: '20Mi' }
  expect(definitionSchemas.queue.parse(given)).toEqual(definitionSchemas.queue.parse(earlier))
  expect(plainSettings(given)).toEqual(earlier)
  expect(changesBetween({ queues: { a: earlier } }, { queues: { a: given } })).toEqual([])
  expect(changesBetween({ queues: { a: earlier } }, { queues: { a: { ...given, key: 'levels[2]' } } })).toHaveLength(1)
})

test('a stored output has only plain spellings', () => {
  const stored = (settings: object): object => storedDefinition.parse({ to: 'topic', ...settings })
  expect(stored({ maxBytes: '5 GB', keep: '60m' })).toMatchObject({ maxBytes: '5 GB', keep: '60m' })
  expect(stored({ maxBytes: '20Mi', keep: '1.5h' })).toMatchObject({ maxBytes: 20 * MiB, keep: '90m' })
})

test('the limits of a program take units', () => {
  const check = (limits: LimitOptions) => () => checkOptions({ limits }, { limits: 'limits' })
  const limits = { packetBytes: '20M', connectSeconds: '500ms', queueBytes: Infinity }
  expect(check(limits)).not.toThrow()
  expect(givenLimits(limits)).toEqual({ packetBytes: 20 * MiB, connectSeconds: 0.5, queueBytes: Infinity })
  expect(check({ packetBytes: '30s' })).toThrow(/limits.packetBytes: .* a size like 20M, not "30s"/)
})
