import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { HttpConnections, spareConnections } from '../../../../src/base/platform/http/connections.ts'

const limit = 3

test('evicts idle connections first, then the oldest unserved one, and never a served one', () => {
  const evicted: number[] = []
  const connections = new HttpConnections<number>(
    () => limit,
    (socket) => evicted.push(socket),
  )
  for (let socket = 0; socket < limit + spareConnections; socket++) connections.accepted(socket)
  expect([0, 0, 1, 9, 10].map((socket) => connections.serve(socket))).toEqual([true, true, true, true, false])
  // 0 still has a pipelined request.
  for (const socket of [0, 9, 1]) connections.finished(socket)
  connections.requested(2)
  for (const socket of [100, 101, 102, 103]) connections.accepted(socket)
  expect(evicted).toEqual([9, 1, 3, 4])
})

test('no sequence of events exceeds the limits', async () => {
  const events = fc.array(fc.tuple(fc.constantFrom('accept', 'request', 'finish', 'close'), fc.nat(8)), {
    minLength: 50,
  })
  await fc.assert(
    fc.property(events, (list) => {
      const open = new Set<number>()
      const requests: number[] = []
      const connections = new HttpConnections<number>(
        () => limit,
        (socket) => expect([open.delete(socket), requests.includes(socket)]).toEqual([true, false]),
      )
      let next = 0
      for (const [event, at] of list) {
        const socket = [...open][at] ?? -1
        if (event === 'accept')
          for (let count = 0; count < 4 * at; count++) {
            open.add(next)
            connections.accepted(next++)
          }
        else if (event === 'request') {
          connections.requested(socket)
          if (connections.serve(socket)) requests.push(socket)
        } else if (event === 'finish') connections.finished(requests.shift() ?? -1)
        else if (open.delete(socket)) connections.closed(socket)
        expect(connections.size).toBe(open.size)
        expect(open.size).toBeLessThanOrEqual(limit + spareConnections)
        expect(new Set(requests).intersection(open).size).toBeLessThanOrEqual(limit)
      }
    }),
  )
})
