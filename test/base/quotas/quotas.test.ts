import { expect, test } from 'vitest'
import { anonymous, ownerOf, type Quota, Quotas } from '../../../src/base/quotas/quotas.ts'

const [ann, bob, eve] = ['ann', 'bob', 'eve'].map((user) => ownerOf(undefined, user)) as [string, string, string]
const [northAnn, northBob] = [ownerOf('north', 'ann'), ownerOf('north', 'bob')]

function quotaOf(limit: number, sharePercent = 90, verifiesUsers = true): Quota {
  const quotas = new Quotas({ sharePercent }, () => verifiesUsers)
  return quotas.create('limits.things', () => limit)
}

function fill(quota: Quota, owner: string): number {
  while (quota.refuse(owner) === undefined) quota.take(owner, 1)
  return quota.of(owner)
}

test.each([
  ['each user leaves room for the next', quotaOf(1000), [ann, bob, eve], [900, 90, 9]],
  ['the users of a tenant divide its share', quotaOf(1000), [northAnn, northBob, eve], [810, 81, 99]],
  ['anonymous clients leave room for users', quotaOf(1000), [anonymous, ann], [900, 90]],
  ['without log-ins, anonymous clients get all', quotaOf(1000, 90, false), [anonymous], [1000]],
  ['100 percent turns shares off', quotaOf(1000, 100), [ann, bob], [1000, 0]],
  ['a small limit can be reached', quotaOf(3), [ann, bob], [3, 0]],
  ['0 allows nothing', quotaOf(0), [ann], [0]],
])('%s', (_, quota, owners, taken) => {
  expect(owners.map((owner) => fill(quota, owner))).toEqual(taken)
  expect([quota.refused, quota.lastRefused]).toEqual([owners.length, owners.at(-1)])
})

test('many users of one tenant cannot take more than its share', () => {
  const quota = quotaOf(1000)
  for (let user = 0; user < 100; user++) fill(quota, ownerOf('north', `u${user}`))
  expect([quota.used, quota.largest()?.owner]).toEqual([900, ownerOf('north', 'u0')])
})

test('a refusal names the limit, and released room can be used again', () => {
  const quota = quotaOf(1000)
  quota.take(northAnn, 810)
  expect(quota.refusal(northAnn)).toBe('user "ann" of tenant "north" has used up its fair-share quota of limits.things')
  expect(quota.refusal(bob, 191)).toBe('limits.things is reached')
  quota.release(northAnn, 810)
  expect([quota.used, quota.largest(), fill(quota, bob)]).toEqual([0, undefined, 900])
})

test.each([10, 50, 90])('the only user is full at its share of %i percent', (percent) => {
  const share = quotaOf(100, percent).take(ann, 0)
  while (!share.isFull) share.add(1)
  expect(share.used).toBe(percent)
})
