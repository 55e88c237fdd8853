// @run full
import { expect, test } from 'vitest'
import { temporaryFolder } from '../support/broker.ts'
import { Cluster, type Node } from '../support/cluster.ts'
import { godwit } from './godwit.ts'

async function run(command: string, ...paths: string[]): Promise<string> {
  const { code, out, err } = await godwit([...command.split(' '), ...paths])
  expect(code, `${command}: ${out}${err}`).toBe(0)
  return out.trim()
}

test(
  'a restored node has its queues, and exchanges new messages with the others',
  { tags: ['full'], timeout: 600_000 },
  async () => {
    const cluster = await Cluster.start(['a', 'b', 'c'])
    const [a, b] = [cluster.node('a'), cluster.node('b')]
    const subscriber = ({ url, name }: Node): string => `sub -L ${url} -i ${name} -c -q 1 -t to/${name}`
    const exchange = async (payload: string): Promise<void> => {
      await cluster.untilConsistent()
      await run(`pub -L ${a.url} -q 1 -t to/b -m ${payload}`)
      await run(`pub -L ${b.url} -q 1 -t to/a -m ${payload}`)
      await cluster.untilConnected()
    }
    for (const node of [a, b]) await run(`${subscriber(node)} -E`)
    await exchange('before')
    const backup = await run('backup create --data', a.data, temporaryFolder())
    await exchange('between')
    await a.kill()
    await run('restore --replace --yes --data', a.data, backup)
    await a.start()
    await cluster.untilConnected()
    await exchange('after')
    expect(await run(`${subscriber(a)} -C 2 -W 20`)).toBe('before\nafter')
    expect(await run(`${subscriber(b)} -C 3 -W 20`)).toBe('before\nbetween\nafter')
  },
)
