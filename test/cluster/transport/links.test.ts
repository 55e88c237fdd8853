import { describe, expect, test, vi } from 'vitest'
import { destroyed } from '../../../src/base/host.ts'
import { linkFault, LinkFaultError } from '../../../src/base/util/link-fault.ts'
import { FrameType, releaseRefusal, wireVersions } from '../../../src/cluster/transport/wire.ts'
import { Node, VirtualNet } from './virtual-net.ts'

function pair(seed: number, options: ConstructorParameters<typeof Node>[3] = {}) {
  const net = new VirtualNet(seed)
  const a = new Node(net, 'a', 'a:1', options)
  const b = new Node(net, 'b', 'b:1', options)
  return { net, a, b }
}

describe('a link', () => {
  test('is established when one node dials a seed address, and both learn the name of the other', () => {
    const { net, a, b } = pair(1)
    a.links.join('b:1')
    net.run(100)
    expect([a.peers, b.peers]).toEqual([['b'], ['a']])
    expect([a.links.version('b'), b.links.version('a'), a.links.version('c')]).toEqual([2, 2, 0])
    expect(a.recorder.lines).toEqual(['+b'])
    expect([...a.unexpectedWarnings, ...b.unexpectedWarnings]).toEqual([])
  })

  test('is dialled again when the peer returns', () => {
    const { net, a, b } = pair(2)
    a.links.join('b:1')
    net.run(100)
    b.kill()
    net.run(10_000)
    expect(a.peers).toEqual([])
    expect(a.refused.length).toBeGreaterThan(5)
    const again = new Node(net, 'b', 'b:1', { incarnation: 2 })
    net.run(1500)
    expect([a.peers, again.peers]).toEqual([['b'], ['a']])
    expect(a.recorder.lines).toEqual(['+b', '-b', '+b'])
    // One log line per outage, however many attempts failed.
    expect(a.unexpectedWarnings).toEqual(['cannot reach a node; retrying'])
  })

  test('transfers frames of any size to the handler of their type', () => {
    const { net, a, b } = pair(3)
    a.links.connect('b', 'b:1')
    net.run(100)
    for (const bytes of [0, 1, 5, 4000, 65_530, 70_000, 1_000_000, 3, 200_000]) a.send('b', bytes)
    a.send('b', 10, FrameType.ping)
    net.run(2000)
    expect(b.recorder.runs[0]!.numbers).toEqual([0, 1, 2, 3, 4, 5, 6, 7, 8])
  })

  test('sends all frames of a turn in one write', () => {
    const { net, a, b } = pair(9)
    a.links.connect('b', 'b:1')
    net.run(100)
    const [near] = net.ends as [(typeof net.ends)[0]]
    let writes = 0
    const write = near.write.bind(near)
    near.write = (bytes, written) => {
      writes++
      write(bytes, written)
    }
    for (let frames = 0; frames < 100; frames++) a.send('b', 200)
    net.run(20)
    expect([writes, b.recorder.runs[0]!.numbers.length]).toEqual([1, 100])
  })

  test('can be closed for good', () => {
    const { net, a, b } = pair(4)
    a.links.connect('b', 'b:1')
    net.run(100)
    a.links.forget('b')
    net.run(5000)
    expect([a.peers, b.peers]).toEqual([[], []])
    b.links.connect('a', 'a:1')
    net.run(1000)
    expect([a.peers, b.peers]).toEqual([['b'], ['a']])
  })

  test('follows a node to another address', () => {
    const { net, a } = pair(6)
    a.links.connect('c', 'nobody:1')
    net.run(1000)
    new Node(net, 'c', 'c:1')
    a.links.connect('c', 'c:1')
    net.run(500)
    expect(a.peers).toEqual(['c'])
  })

  for (const [who, address] of [
    ['we ourselves', 'a:1'],
    ['a node that we have a link to', 'b:1'],
    ['a node that we have none to', 'd:1'],
  ] as const)
    test(`an address that another node has taken, ${who}: logs it once, and dials the node at its new address`, () => {
      const { net, a } = pair(8)
      new Node(net, 'd', 'd:1')
      a.links.connect('b', 'b:1')
      net.run(100)
      a.links.connect('c', address)
      net.run(600_000)
      expect(a.unexpectedWarnings).toEqual(['a different node responds at that address'])
      new Node(net, 'c', 'c:1')
      a.links.connect('c', 'c:1')
      net.run(10_000)
      expect(a.peers).toContain('c')
    })

  test('a stopped node sends the pending frames, and dials no more', () => {
    const { net, a, b } = pair(7)
    a.links.connect('b', 'b:1')
    net.run(100)
    a.send('b', 100)
    a.links.stop()
    net.run(10_000)
    expect(b.recorder.runs[0]!.numbers).toEqual([0])
    expect(b.recorder.lines).toEqual(['+a', '-a'])
    expect(net.ends.length).toBe(2)
  })
})

describe('the release of a peer', () => {
  function connected(oldest: number, newest: number) {
    const net = new VirtualNet(9)
    const a = new Node(net, 'a', 'a:1', { wire: wireVersions })
    const b = new Node(net, 'b', 'b:1', { wire: { oldest, newest } })
    a.links.connect('b', 'b:1')
    net.run(100)
    return { net, a, b }
  }

  test.each([
    ...[1, 2, 3, 4, 5].map((newest) => [1, newest] as const),
    // 0.7.0
    [5, 6] as const,
  ])('is refused with wire versions %i to %i, and no module sees it', (oldest, newest) => {
    const { net, a, b } = connected(oldest, newest)
    b.send('a', 10)
    net.run(6000)
    expect([a.recorder.lines, a.recorder.runs]).toEqual([[], []])
    expect(a.unexpectedWarnings).toEqual([releaseRefusal('b')])
    expect(b.recorder.lines).toEqual([])
  })

  test.each([
    ['0.9.0', 6, 6],
    ['a later release', 6, 7],
  ])('is accepted if it is %s', (_, oldest, newest) => {
    const { a, b } = connected(oldest, newest)
    expect([a.recorder.lines, b.recorder.lines]).toEqual([['+b'], ['+a']])
  })

  test('loses its link for good when it turns out to be too old', () => {
    const { net, a } = connected(6, 6)
    a.links.rejectRelease('b', a.links.incarnationOf('b'))
    net.run(20_000)
    expect(a.recorder.lines).toEqual(['+b', '-b'])
    expect(a.links.faultOf('b')).toMatchObject({ reason: 'release' })
  })
})

describe('the fault of a node that responds', () => {
  const startsWithFault: Record<string, (net: VirtualNet) => Node> = {
    release: (net) => new Node(net, 'b', 'b:1', { wire: { oldest: 3, newest: 4 } }),
    rejected: (net) => new Node(net, 'b', 'b:1', { self: 'z' }),
    closed: (net) => {
      const b = new Node(net, 'b', 'b:1')
      vi.spyOn(b.links, 'accept').mockImplementation(destroyed)
      return b
    },
  }

  test.each(Object.entries(startsWithFault))('%s: is known until the node stops or links', (reason, start) => {
    const net = new VirtualNet(10)
    const a = new Node(net, 'a', 'a:1')
    const reasonLater = (): string | undefined => {
      net.run(10_000)
      return a.links.faultOf('b')?.reason
    }
    a.links.join('b:1')
    a.links.connect('b', 'b:1')
    expect(reasonLater()).toBeUndefined()
    const b = start(net)
    expect(reasonLater()).toBe(reason)
    b.kill()
    expect(reasonLater()).toBeUndefined()
    const again = start(net)
    expect(reasonLater()).toBe(reason)
    again.kill()
    const repaired = new Node(net, 'b', 'b:1')
    expect([reasonLater(), repaired.peers]).toEqual([undefined, ['a']])
  })

  test('is logged once with its remedy, although the node was reported as down before', () => {
    const net = new VirtualNet(10)
    let error = new Error('connection refused')
    const a = new Node(net, 'a', 'a:1', { net: { dial: (_address, _opened, failed) => failed(error) } })
    a.links.connect('b', 'b:1')
    net.run(10_000)
    const fault = linkFault('other-key', 'another key')
    error = new LinkFaultError(fault)
    net.run(10_000)
    expect(a.links.faultOf('b')).toEqual(fault)
    expect(a.log.filter(({ level }) => level === 'warn')).toMatchObject([
      { err: 'connection refused' },
      { err: fault.text, remedy: fault.remedy },
    ])
  })
})

describe('refused links', () => {
  const cases: [string, ConstructorParameters<typeof Node>[3], string][] = [
    ['another cluster', { clusterId: 'other' }, 'it belongs to cluster other, not cluster'],
    [
      'a node of versions that we do not speak',
      { wire: { oldest: 3, newest: 4 } },
      'b supports wire protocol versions 3 to 4, but a supports versions 1 to 2',
    ],
    ['another name than its certificate says', { self: 'z' }, 'it calls itself z, but its certificate says b'],
  ]
  for (const [what, options, why] of cases)
    test(`${what}: neither side reports a link, and each logs it once`, () => {
      const net = new VirtualNet(10)
      const a = new Node(net, 'a', 'a:1')
      const b = new Node(net, 'b', 'b:1', options)
      a.links.connect('b', 'b:1')
      b.links.connect('a', 'a:1')
      net.run(60_000)
      expect([a.recorder.lines, b.recorder.lines]).toEqual([[], []])
      expect(a.unexpectedWarnings).toContain(why)
      // Each may also receive the refusal of the other, if that arrives first.
      for (const { unexpectedWarnings: warnings } of [a, b]) expect([1, 2]).toContain(new Set(warnings).size)
      expect(net.ends.length).toBeLessThan(100)
      expect(a.links.endCounts.refused).toBeGreaterThan(3)
    })

  test('versions N and N-1 use the older protocol', () => {
    const net = new VirtualNet(11)
    const a = new Node(net, 'a', 'a:1', { wire: { oldest: 1, newest: 1 } })
    const b = new Node(net, 'b', 'b:1', { wire: { oldest: 1, newest: 2 } })
    a.links.connect('b', 'b:1')
    net.run(100)
    expect([a.links.version('b'), b.links.version('a')]).toEqual([1, 1])
  })

  test('to itself: a list of seeds may contain the local node', () => {
    const { net, a } = pair(12)
    a.links.join('a:1')
    a.links.join('b:1')
    net.run(60_000)
    expect(a.peers).toEqual(['b'])
    expect(a.unexpectedWarnings).toEqual([])
    expect(net.ends.length).toBe(4)
  })

  test('of an earlier start of a node that has connected again since', () => {
    const net = new VirtualNet(13)
    const a = new Node(net, 'a', 'a:1')
    const late = new Node(net, 'b', 'b:1', { incarnation: 7 })
    late.links.join('a:1')
    net.run(100)
    const early = new Node(net, 'b', 'b:2', { incarnation: 5 })
    early.links.join('a:1')
    net.run(20_000)
    expect(a.recorder.lines).toEqual(['+b'])
    const why = 'another node, at b:1, is also named b and started later: node names must be unique'
    expect(a.unexpectedWarnings).toEqual([why])
    expect(early.unexpectedWarnings).toEqual([`a rejected the link: ${why}`])
    expect(early.recorder.lines).toEqual([])
  })

  test('of an earlier start at the same address, which is an error only for that start', () => {
    const net = new VirtualNet(13)
    const a = new Node(net, 'a', 'a:1')
    new Node(net, 'b', 'b:1', { incarnation: 7 }).links.join('a:1')
    net.run(100)
    const early = new Node(net, 'b', 'b:1', { incarnation: 5 })
    early.links.join('a:1')
    net.run(1000)
    const levels = (node: Node) =>
      node.log.filter(({ why }) => why?.includes('older instance')).map(({ level }) => level)
    expect([levels(a), levels(early)]).toEqual([['warn'], ['error']])
  })

  test('of a later start at another address, until the running node with that name stops', () => {
    const net = new VirtualNet(13)
    const a = new Node(net, 'a', 'a:1')
    const running = new Node(net, 'b', 'b:1', { incarnation: 5 })
    running.links.join('a:1')
    net.run(100)
    const second = new Node(net, 'b', 'b:2', { incarnation: 7 })
    second.links.join('a:1')
    net.run(20_000)
    expect(a.links.incarnationOf('b')).toBe(5)
    expect(second.unexpectedWarnings).toEqual([
      expect.stringContaining('another running node, at b:1, is also named b'),
    ])
    running.links.stop()
    net.run(20_000)
    expect(a.links.incarnationOf('b')).toBe(7)
  })

  test('between two nodes with one name', () => {
    const net = new VirtualNet(14)
    const a = new Node(net, 'a', 'a:1', { incarnation: 3 })
    const twin = new Node(net, 'a', 'a:2', { incarnation: 4 })
    twin.links.join('a:1')
    net.run(20_000)
    expect(a.unexpectedWarnings).toEqual(['the node at a:2 is also named a: node names must be unique'])
    expect(twin.unexpectedWarnings.length).toBeGreaterThan(0)
    expect([a.peers, twin.peers]).toEqual([[], []])
  })

  test('a restarted node replaces its old link, which still seems to be open', () => {
    const { net, a, b } = pair(15)
    a.links.connect('b', 'b:1')
    net.run(100)
    // Its machine lost power, so the peer was not notified.
    for (const end of net.ends) end.mute = true
    b.running = false
    const again = new Node(net, 'b', 'b:1', { incarnation: 2 })
    again.links.join('a:1')
    net.run(100)
    expect(a.recorder.lines).toEqual(['+b', '-b', '+b'])
    expect(again.peers).toEqual(['a'])
  })
})

describe('a half-open link', () => {
  test('is replaced when the peer, which has lost it, dials again', () => {
    for (const [dialler, other] of [
      ['a', 'b'],
      ['b', 'a'],
    ] as const) {
      const { net, a, b } = pair(20)
      const nodes = { a, b }
      nodes[dialler].links.connect(other, `${other}:1`)
      net.run(10_000)
      const [near, far] = net.ends as [(typeof net.ends)[0], (typeof net.ends)[0]]
      for (const [end, node] of [
        [near, dialler],
        [far, other],
      ] as const) {
        end.mute = true
        if (node === 'b') end.close(new Error('reset'))
      }
      b.links.connect('a', 'a:1')
      net.run(1000)
      expect([a.peers, b.peers]).toEqual([['b'], ['a']])
      expect(a.recorder.lines).toEqual(['+b', '-b', '+b'])
    }
  })

  test('is closed after a timeout', () => {
    const { net, a } = pair(21)
    a.links.connect('b', 'b:1')
    net.run(100)
    net.passes = () => false
    for (const end of net.ends) end.mute = true
    net.run(30_000)
    expect(a.recorder.lines).toEqual(['+b', '-b'])
    expect(a.links.endCounts.silent).toBe(1)
    expect(a.unexpectedWarnings[0]).toBe('nothing received for 6 s')
  })

  test('keep-alive frames keep an idle link open', () => {
    const { net, a, b } = pair(22)
    a.links.connect('b', 'b:1')
    net.run(3_600_000)
    expect([a.recorder.lines, b.recorder.lines]).toEqual([['+b'], ['+a']])
  })

  test('a process that was paused does not close its links', () => {
    const { net, a, b } = pair(23)
    a.links.connect('b', 'b:1')
    net.run(1000)
    net.time.stall(120_000)
    net.run(5000)
    expect([a.recorder.lines, b.recorder.lines]).toEqual([['+b'], ['+a']])
  })

  test('closes a link without a hello', () => {
    const { net, a, b } = pair(24)
    net.opened = (dialler) => (dialler.other.mute = true)
    a.links.connect('b', 'b:1')
    net.run(8000)
    expect(a.links.endCounts.timeout + b.links.endCounts.timeout).toBeGreaterThan(0)
    expect([a.recorder.lines, b.recorder.lines]).toEqual([[], []])
  })
})

describe('a backlog', () => {
  /** The node `b` records the frames of the membership together with the others. */
  function linked(limits = {}) {
    const net = new VirtualNet(40)
    net.piece = (left) => Math.min(left, 50_000)
    const types: number[] = []
    const modules = [0x10, 0x30, 0xb0].map((family) => ({
      family,
      frame: (_from: string, type: number) => void types.push(type),
    }))
    const a = new Node(net, 'a', 'a:1', { wire: wireVersions, limits })
    const b = new Node(net, 'b', 'b:1', { wire: wireVersions, modules })
    a.links.connect('b', 'b:1')
    net.run(100)
    return { net, a, b, types }
  }

  const { ping, ack, pingRequest, leaseRequest, leaseGrant, leaving, publish, barrier } = FrameType

  test.each([ping, ack, pingRequest, leaseRequest, leaseGrant])('is overtaken by a frame of type %i', (type) => {
    const { net, a, types } = linked()
    a.send('b', 1_000_000)
    for (const each of [barrier, leaving, type]) a.send('b', 10, each)
    net.run(1000)
    expect(types).toEqual([type, publish, barrier, leaving])
  })

  test('is sent completely before a node stops', () => {
    const { net, a, types } = linked()
    for (const type of [publish, barrier]) a.send('b', 1_000_000, type)
    a.links.stop()
    net.run(1000)
    expect(types).toEqual([publish, barrier])
  })

  test('of one frame does not close the link, however large it is', () => {
    const { net, a, types } = linked({ unsentBytes: 500_000 })
    a.send('b', 1_000_000)
    net.run(1000)
    expect([types, a.links.endCounts.overfull]).toEqual([[publish], 0])
  })

  test('keeps the order and content of frames of any size', () => {
    const { net, a, b } = pair(41, { wire: wireVersions })
    net.piece = (left) => 1 + net.random.below(left)
    a.links.connect('b', 'b:1')
    net.run(100)
    for (let count = 0; count < 60; count++) {
      a.send('b', net.random.below(net.random.once(4) ? 600_000 : 70_000))
      a.links.begin('b', ping)
      a.links.end()
      if (net.random.once(3)) net.run(1)
    }
    net.run(1000)
    expect(b.recorder.runs[0]!.numbers).toEqual([...Array(60).keys()])
  })

  test('leaves one more window for messages that cannot wait, if one frame has used all credit', () => {
    const { a } = linked({ creditBytes: 10_000 })
    a.send('b', 50_000)
    let sent = 0
    for (; !a.links.congested('b', true); sent++) a.send('b', 1000)
    expect([a.links.congested('b'), sent]).toEqual([true, 10])
  })
})

describe('limits', () => {
  test('credit is used up, and returned as the peer handles frames; frames without credit are still sent', () => {
    const { net, a, b } = pair(30, { limits: { creditBytes: 10_000 } })
    a.links.connect('b', 'b:1')
    net.run(100)
    let sent = 0
    for (; !a.links.congested('b'); sent++) a.send('b', 1000)
    expect(sent).toBe(10)
    expect(a.links.credit('b')).toBe(0)
    a.send('b', 100, FrameType.acknowledged)
    net.run(1000)
    expect(b.recorder.runs[0]!.numbers.length).toBe(11)
    expect(a.recorder.lines).toEqual(['+b', '~b'])
    expect(a.links.credit('b')).toBeGreaterThan(7500)
  })

  test('with different window sizes the smaller one applies, without a deadlock', () => {
    const net = new VirtualNet(31)
    const a = new Node(net, 'a', 'a:1', { limits: { creditBytes: 2000 } })
    const b = new Node(net, 'b', 'b:1', { limits: { creditBytes: 4_000_000 } })
    a.links.connect('b', 'b:1')
    net.run(100)
    let count = 0
    for (let rounds = 0; rounds < 100; rounds++) {
      for (; !a.links.congested('b'); count++) a.send('b', 500)
      net.run(100)
    }
    expect(b.recorder.runs[0]!.numbers.length).toBe(count)
    expect(count).toBeGreaterThan(350)
  })

  test('a peer that no longer reads', () => {
    const { net, a } = pair(32, { limits: { unsentBytes: 1_000_000 } })
    a.links.connect('b', 'b:1')
    net.run(100)
    for (const end of net.ends) end.stuck = true
    for (let turn = 0; turn < 30; turn++) {
      a.send('b', 50_000, FrameType.barrier)
      net.run(1)
    }
    expect(a.links.endCounts.overfull).toBe(1)
    expect(a.recorder.lines.slice(0, 2)).toEqual(['+b', '-b'])
  })

  test('a frame above the limit closes the link before it is buffered', () => {
    const { net, a, b } = pair(33, { limits: { frameBytes: 10_000 } })
    a.links.connect('b', 'b:1')
    net.run(100)
    a.send('b', 9_990)
    a.send('b', 10_001)
    net.run(200)
    expect(b.links.endCounts.malformed).toBe(1)
    expect(b.unexpectedWarnings[0]).toBe('a frame of 10003 bytes exceeds the limit of 10000')
    expect(b.recorder.runs[0]!.numbers).toEqual([0])
  })

  test('starting a frame inside another one is reported as an internal error', () => {
    const { net, a } = pair(34)
    a.links.connect('b', 'b:1')
    net.run(100)
    a.links.begin('b', FrameType.ping)
    expect(() => a.links.begin('b', FrameType.ping)).toThrow('before the last one had ended')
  })
})
