import { expect, test } from 'vitest'
import { DisconnectHistory } from '../../src/monitoring/disconnects.ts'

const one = (atMs: number) => ({ atMs, remote: '127.0.0.1:1', reason: 'disconnected' })
const times = (history: DisconnectHistory, key: string) => history.of(key).map(({ atMs }) => atMs)

test('keeps the last five disconnects of a client', () => {
  const history = new DisconnectHistory()
  for (let atMs = 1; atMs <= 7; atMs++) history.add('a', one(atMs))
  expect(times(history, 'a')).toEqual([7, 6, 5, 4, 3])
  expect(times(history, 'b')).toEqual([])
})

test('forgets the clients that disconnected least recently', () => {
  const history = new DisconnectHistory()
  history.add('a', one(1))
  history.add('b', one(2))
  history.add('a', one(3))
  for (let at = 0; at < 9999; at++) history.add(`other ${at}`, one(4))
  expect([times(history, 'a'), times(history, 'b')]).toEqual([[3, 1], []])
})

test('keeps at most four million characters of client ids', () => {
  const history = new DisconnectHistory()
  const long = (at: number) => `${at}`.padStart(65_535, 'x')
  for (let at = 0; at < 100; at++) history.add(long(at), one(at))
  const kept = Array.from({ length: 100 }, (_, at) => history.of(long(at)).length)
  expect(kept.lastIndexOf(0)).toBe(38)
})
