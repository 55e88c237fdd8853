import { describe, expect, test } from 'vitest'
import { MessageRates } from '../../../src/clients/limits/rates/message-rates.ts'
import { TokenBucket } from '../../../src/clients/limits/rates/token-bucket.ts'
import { bucketsDiffer, messagesDiffer } from './rate-limit-models.ts'

test('a bucket gives the same result as a simulation in small steps', () => {
  expect(bucketsDiffer(7)).toBeUndefined()
})

test('stops reading until the debt is paid, to the millisecond', () => {
  const bucket = new TokenBucket({ perSecond: 7, burst: 10 }, 0)
  expect(bucket.spend(10, 0)).toBe(0)
  const wait = bucket.spend(3, 0)
  expect(wait).toBe(Math.ceil(3000 / 7))
  expect([bucket.waitMs(wait - 1), bucket.waitMs(wait)]).toEqual([1, 0])
})

test('the rate is not exceeded in the long run', () => {
  const bucket = new TokenBucket({ perSecond: 100, burst: 20 }, 0)
  let sent = 0
  for (let now = 0, wait = 0; now < 60_000; now += Math.max(1, wait)) {
    wait = bucket.spend(9, now)
    sent += 9
  }
  expect(sent).toBeLessThanOrEqual(100 * 60 + 20 + 9)
  expect(sent).toBeGreaterThanOrEqual(100 * 60)
})

describe('extreme values', () => {
  test('accepts a clock that goes back, pauses of years and debts of petabytes', () => {
    const bucket = new TokenBucket({ perSecond: 1_000_000_000_000, burst: 1_000_000_000_000 }, 1e12)
    expect(bucket.spend(1, 0)).toBe(0)
    for (let times = 0; times < 10_000; times++) bucket.spend(268_435_455, 1e12)
    expect(Number.isSafeInteger(bucket.waitMs(1e12))).toBe(true)
    expect(bucket.full(1e15)).toBe(true)
    const slow = new TokenBucket({ perSecond: 1, burst: 1 }, 0)
    for (let times = 0; times < 10_000; times++) slow.spend(268_435_455, 0)
    expect(slow.waitMs(0)).toBe(1e15)
    expect([slow.waitMs(1e15 - 1), slow.waitMs(1e15)]).toEqual([1, 0])
  })

  test('accepts a message larger than the bucket when it is full, and counts its size', () => {
    const bucket = new TokenBucket({ perSecond: 10, burst: 10 }, 0)
    expect([bucket.take(35, 0), bucket.take(1, 0), bucket.waitMs(0)]).toEqual([true, false, 2500])
    expect(bucket.take(35, 3499)).toBe(false)
    expect(bucket.take(35, 3500)).toBe(true)
  })
})

describe('limits messages and bytes, by client and by user', () => {
  const rates = (most?: number): MessageRates =>
    new MessageRates(
      {
        client: { messages: { perSecond: 10, burst: 10 } },
        user: { bytes: { perSecond: 1000, burst: 1000 } },
      },
      most,
    )

  test('creates no buckets without limits', () => {
    const open = new MessageRates({ client: {}, user: {} })
    expect([open.open('ann', 'x', 0), open.size]).toEqual([undefined, 0])
    expect(
      new MessageRates({ client: {}, user: { messages: { perSecond: 1, burst: 1 } } }).open(undefined, 'x', 0),
    ).toBeUndefined()
  })

  test('keeps the buckets of clients that reconnect', { tags: 'slow' }, () => {
    expect(messagesDiffer(7)).toBeUndefined()
  })

  test('the longest delay applies', () => {
    const one = rates().open('ann', 'x', 0)!
    for (let times = 0; times < 10; times++) expect(one.spend(100, 0)).toBe(0)
    expect(one.spend(0, 0)).toBe(100)
    expect(one.spend(1000, 0)).toBe(1000)
    expect([one.waitMs(500), one.waitMs(1000)]).toEqual([500, 0])
  })

  test('two clients of a user share only the limits of the user', () => {
    const all = rates()
    const [one, other, unknown] = [all.open('ann', 'x', 0)!, all.open('ann', 'y', 0)!, all.open('bob', 'x', 0)!]
    expect(one.spend(1500, 0)).toBe(500)
    expect(other.waitMs(0)).toBe(500)
    expect([other.take(1, 0), unknown.take(1, 0)]).toEqual([false, true])
  })

  test('a refused message counts towards no limit', () => {
    const one = rates().open('ann', 'x', 0)!
    expect(one.take(1000, 0)).toBe(true)
    for (let times = 0; times < 50; times++) expect(one.take(1, 0)).toBe(false)
    // Nine messages of the burst remain. The tenth of a second alone would allow one.
    for (let times = 0; times < 9; times++) expect(one.take(0, 0)).toBe(true)
    expect(one.take(0, 0)).toBe(false)
  })

  test('reconnecting does not reset a limit', () => {
    const all = rates()
    const first = all.open('ann', 'x', 0)!
    first.spend(5000, 0)
    first.release()
    first.release()
    for (let at = 0; at < 10; at++) all.open('other', `${at}`, 0)!.release()
    expect(all.open('ann', 'x', 1000)!.waitMs(1000)).toBe(3000)
  })

  test('forgets full buckets first, and others only above the limit of the table', () => {
    const all = rates(50)
    for (let at = 0; at < 1000; at++) {
      const one = all.open(`user-${at}`, 'x', at * 10_000)!
      one.spend(10, at * 10_000)
      one.release()
    }
    expect(all.size).toBeLessThan(10)
    for (let at = 0; at < 1000; at++) {
      const one = all.open(`guest-${at}`, 'x', 2e7)!
      one.spend(5000, 2e7)
      one.release()
    }
    expect(all.size).toBe(50)
  })
})
