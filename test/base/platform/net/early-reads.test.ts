import { expect, test } from 'vitest'
import { EpollEngine } from '../../../../src/base/platform/net/epoll/engine.ts'
import { EpollSocket } from '../../../../src/base/platform/net/epoll/epoll-socket.ts'
import type { SystemCalls } from '../../../../src/base/platform/net/epoll/system-calls.ts'

/** Sockets with endless input that epoll never reports, as it reports so many others. */
function behind(others: number, count: number) {
  const reads: [fd: number, bytes: number][] = []
  const calls: Partial<SystemCalls> = {
    eventLayout: { words: 3, dataWord: 1 },
    epollControl: () => 0,
    epollWait: (_epoll, _events, most) => Math.min(others, most),
    recv(fd, _into, bytes) {
      reads.push([fd, bytes])
      return bytes
    },
  }
  const engine = new EpollEngine(calls as SystemCalls, { endOfTurn() {} }, 1)
  const sockets = Array.from({ length: count }, (_, at) => new EpollSocket(engine, 10 + at))
  const turn = (): typeof reads => {
    engine.serve(0)
    return reads.splice(0)
  }
  turn()
  for (const socket of [...sockets, ...sockets]) socket.readSoon()
  return { sockets, turn }
}

test('a socket gets one small read before thousands of others', () => {
  const { turn } = behind(8000, 1)
  expect([turn(), turn()]).toEqual([[[10, 4096]], []])
})

test('an engine that serves all ready sockets reads none early', () => {
  expect(behind(100, 1).turn()).toEqual([])
})

test('a turn has few early reads', () => {
  expect(behind(8000, 1000).turn()).toHaveLength(32)
})

test('a socket that was paused or closed meanwhile is not read', () => {
  const { sockets, turn } = behind(8000, 3)
  sockets[0]!.pause(true)
  sockets[1]!.destroy()
  expect(turn()).toEqual([[12, 4096]])
})
