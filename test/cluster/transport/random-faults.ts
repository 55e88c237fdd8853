import { Node, VirtualNet } from './virtual-net.ts'

const names = ['a', 'b', 'c', 'd', 'e']
const creditBytes = 3000

/**
 * All nodes dial each other, with different protocol versions, while links break and nodes restart. @returns the errors that remain when
 * the faults end: there should be one link for each pair, all frames in order, and no waiting for credit
 */
export function randomFaults(seed: number): string[] {
  const net = new VirtualNet(seed, 1 + (seed % 5) * 40)
  const random = net.random.fork(99)
  const faults = new Set<string>()
  const newest = names.map(() => (random.once(3) ? 1 : 2))
  const options = (at: number, incarnation: number) => ({
    incarnation,
    wire: { oldest: 1, newest: newest[at]! },
    limits: { creditBytes },
  })
  const nodes = names.map((name, at) => new Node(net, name, `${name}:1`, options(at, 1)))
  const reachAll = (node: Node): void => {
    for (const name of names)
      if (random.once(4)) node.links.join(`${name}:1`)
      else if (name !== node.name) node.links.connect(name, `${name}:1`)
  }
  // Of any two nodes, at least one knows the other.
  nodes.forEach((node, at) => {
    reachAll(node)
    for (const other of nodes.slice(at + 1)) node.links.connect(other.name, other.address)
  })
  const startAnew = (at: number, incarnation: number): void => {
    const node = nodes[at]!
    node.running = false
    for (const end of net.ends) if (random.once(2) && !end.over) end.break()
    node.links.stop()
    const again = new Node(net, node.name, node.address, options(at, incarnation))
    nodes[at] = again
    reachAll(again)
    for (const other of nodes) if (other !== again) again.links.connect(other.name, other.address)
  }
  for (let turn = 0; turn < 600; turn++) {
    const at = random.below(nodes.length)
    const node = nodes[at]!
    for (const peer of node.links.linked()) if (!node.links.congested(peer)) node.send(peer, random.below(400))
    if (net.ends.length === 0) {
      net.run(10)
      continue
    }
    if (random.once(40)) random.pick(net.ends).break()
    if (random.once(60)) {
      const end = random.pick(net.ends)
      end.mute = end.other.mute = true
      end.close(new Error('reset'))
    }
    if (random.once(150)) startAnew(at, turn + 2)
    net.run(random.between(0, 20))
  }
  // Longer than the timeout for silent links.
  net.run(60_000)
  nodes.forEach((node, at) => {
    const others = names.filter((name) => name !== node.name)
    if (node.peers.join() !== others.join()) faults.add(`${node.name} is linked to ${node.peers.join()}`)
    nodes.forEach((other, there) => {
      if (other === node) return
      const agreed = Math.min(newest[at]!, newest[there]!)
      const version = node.links.version(other.name)
      if (version !== agreed) faults.add(`${node.name} speaks version ${version} to ${other.name}, not ${agreed}`)
      if (other.incarnation + node.incarnation === 2 && !node.receivedAll(other))
        faults.add(`what ${node.name} heard of ${other.name} is not what was sent`)
    })
    for (const peer of node.links.linked()) {
      // Keep-alive frames have returned all credit.
      const credit = node.links.credit(peer)
      if (credit !== creditBytes) faults.add(`${node.name} has ${credit} bytes of credit at ${peer}`)
    }
    for (const end of ['malformed', 'overfull'] as const)
      if (node.links.endCounts[end] > 0) faults.add(`${node.name} has called a link ${end}`)
    // The hello of a process that has ended can arrive after that of its successor, and must be refused.
    const lateHellos = nodes
      .filter(({ incarnation }) => incarnation > 1)
      .flatMap(({ name }) => node.log.filter(({ why }) => why?.startsWith(`it is an older instance of ${name}:`)))
    if (node.links.endCounts.refused > lateHellos.length) faults.add(`${node.name} has called a link refused`)
  })
  const open = net.ends.filter((end) => !end.over && !end.other.over).length
  if (open !== names.length * (names.length - 1)) faults.add(`${open / 2} connections are open`)
  return [...faults]
}

/** One node closes its link while the other still sends. */
export function closedByOneSide(seed: number): string[] {
  const net = new VirtualNet(seed, 40)
  const [a, b] = [new Node(net, 'a', 'a:1'), new Node(net, 'b', 'b:1')]
  a.links.connect('b', 'b:1')
  net.run(1000)
  for (let turn = 0; turn < 100; turn++) {
    b.send('a', 10)
    if (turn === 60) a.links.forget('b')
    if (turn === 60) a.recorder.runs.push({ from: 'b', numbers: [] })
    net.run(1)
  }
  net.run(1000)
  const late = a.recorder.runs.at(-1)!.numbers
  return late.length === 0 ? [] : [`${late.length} frames came behind the end of their link`]
}

/** A node was started twice, and the earlier process also tries to connect. */
export function duplicateNode(seed: number): string[] {
  const net = new VirtualNet(seed)
  const a = new Node(net, 'a', 'a:1')
  new Node(net, 'b', 'b:1', { incarnation: 7 }).links.join('a:1')
  net.run(1000)
  const early = new Node(net, 'b', 'b:2', { incarnation: 5 })
  early.links.join('a:1')
  net.run(20_000)
  const faults = early.recorder.lines.map((line) => `the earlier start: ${line}`)
  if (a.recorder.lines.join() !== '+b') faults.push(`a: ${a.recorder.lines.join()}`)
  return faults
}

/** The network silently drops all data. */
export function silentNetwork(seed: number): string[] {
  const net = new VirtualNet(seed)
  const [a, b] = [new Node(net, 'a', 'a:1'), new Node(net, 'b', 'b:1')]
  a.links.connect('b', 'b:1')
  net.run(100)
  net.passes = () => false
  for (const end of net.ends) end.mute = true
  net.run(30_000)
  return [a, b].flatMap(({ name, peers }) => peers.map((peer) => `${name} is linked to ${peer}`))
}
