import { expect, test } from 'vitest'
import type * as Models from './rate-limit-models.ts'
import { type Mutant, importWithMutant } from '../support/mutant.ts'

// Mutation tests of the rate limits: each bug changes one line in a copy of the sources, and the comparison with the models must fail.

const mutants: readonly Mutant[] = [
  [
    'the tokens exceed the burst size',
    'access/token-bucket.ts',
    'Math.min(this.#capacity, this.#level + elapsedMs * this.#perMs)',
    'this.#level + elapsedMs * this.#perMs',
  ],
  [
    'elapsed time is counted twice',
    'access/token-bucket.ts',
    '    this.#atMs += elapsedMs\n',
    '    this.#atMs += elapsedMs - 1\n',
  ],
  [
    'a negative balance is reset to 0',
    'access/token-bucket.ts',
    'Math.max(minLevel, this.#level - cost * 1000)',
    'Math.max(0, this.#level - cost * 1000)',
  ],
  [
    'the wait is a millisecond too short',
    'access/token-bucket.ts',
    'Math.ceil(-this.#level / this.#perMs)',
    'Math.floor(-this.#level / this.#perMs)',
  ],
  [
    'a message larger than the burst size never passes',
    'access/token-bucket.ts',
    'Math.min(cost * 1000, this.#capacity)',
    'cost * 1000',
  ],
  [
    'a refused request takes tokens',
    'access/token-bucket.ts',
    'return false\n    this.#level -= cost * 1000',
    'return (this.#level -= cost * 1000) > Infinity\n    this.#level -= cost * 1000',
  ],
  [
    'one connection too many is accepted',
    'access/connection-rates.ts',
    'state.open >= this.#limits.atOnce',
    'state.open > this.#limits.atOnce',
  ],
  ['a closed connection still counts', 'access/connection-rates.ts', '--state.open > 0', 'state.open > 0'],
  [
    'the rate of an address is forgotten when its last connection closes',
    'access/connection-rates.ts',
    '|| !bucket.full(nowMs)) return',
    '|| bucket.full(-1)) return',
  ],
  [
    'an IPv4-mapped IPv6 address does not count as its IPv4 address',
    'access/address.ts',
    '    mappedV4(groups) ??',
    '    undefined ??',
  ],
  ['addresses of one /64 count separately', 'access/address.ts', '.slice(0, 4)', '.slice(0, 8)'],
  ['addresses of one /48 count together', 'access/address.ts', '.slice(0, 4)', '.slice(0, 3)'],
  [
    'the IPv6 loopback address is limited',
    'access/address.ts',
    'group === (at === 7 ? 1 : 0)',
    'group === (at === 7 ? 2 : 0)',
  ],
  ['a reconnection resets a negative balance', 'access/message-rates.ts', 'this.#unused.get(key) ?? ', ''],
  [
    'the last wait counts instead of the longest',
    'access/message-rates.ts',
    'if (ms > waitMs) waitMs = ms',
    'waitMs = ms',
  ],
  [
    'the bytes of a message are not counted',
    'access/message-rates.ts',
    "bucket.take(counts === 'bytes' ? bytes : 1, nowMs)",
    "bucket.take(counts === 'bytes' ? 0 : 1, nowMs)",
  ],
  [
    'clients with the same id share a limit although their users differ',
    'access/message-rates.ts',
    "`c${tenantName}\\0${user ?? ''}\\0${clientId}`",
    '`c${clientId}`',
  ],
  [
    'each client of a user has its own limit',
    'access/message-rates.ts',
    '`u${tenantName}\\0${user}`',
    '`u${tenantName}\\0${user}${clientId}`',
  ],
]

function differ({ bucketsDiffer, connectionsDiffer, messagesDiffer }: typeof Models): string | undefined {
  return bucketsDiffer(1) ?? connectionsDiffer(1) ?? messagesDiffer(1)
}

test('a copy without a bug passes', async () => {
  const line = '`u${tenantName}\\0${user}`'
  expect(
    differ(
      await importWithMutant<typeof Models>('access/rate-limit-models.ts', [
        'none',
        'access/message-rates.ts',
        line,
        line,
      ]),
    ),
  ).toBeUndefined()
})

for (const mutant of mutants)
  test(`detects: ${mutant[0]}`, async () => {
    expect(differ(await importWithMutant<typeof Models>('access/rate-limit-models.ts', mutant))).toBeDefined()
  })
