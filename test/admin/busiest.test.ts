import { expect, test } from 'vitest'
import { BusiestSampler } from '../../src/admin/sessions/busiest.ts'
import { InProcessBroker } from '../support/in-process-broker.ts'

test('the busiest clients and topics since the last request', () => {
  const hand = new InProcessBroker()
  const sampler = new BusiestSampler(hand.broker)
  hand.client('sub').subscribe('#')
  const clients = ['a', 'b', 'c'].map((id) => hand.client(id))
  for (let times = 0; times < 50; times++) clients[0]!.publish('old/1/x')
  hand.advance(1000)
  expect(sampler.read(1).clients).toEqual([{ client: 'sub', in: 0, out: 50 }])
  for (let times = 0; times < 20; times++) clients[1]!.publish('new/1/x')
  for (let times = 0; times < 10; times++) clients[2]!.publish('new/2')
  hand.advance(2000)
  const expected = {
    seconds: 2,
    clients: [
      { client: 'sub', in: 0, out: 15 },
      { client: 'b', in: 10, out: 0 },
      { client: 'c', in: 5, out: 0 },
    ],
    topics: [
      { filter: 'new/1/#', in: 10, out: 10 },
      { filter: 'new/2/#', in: 5, out: 5 },
    ],
  }
  expect(sampler.read(10)).toEqual(expected)
  // Another operator asks at the same time.
  expect(sampler.read(10)).toEqual(expected)
})
