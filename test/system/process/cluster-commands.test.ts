import { expect, test } from 'vitest'
import { Cluster } from '../../support/cluster.ts'
import { godwit } from '../../cli/godwit.ts'

test(
  'configuration, log level and checks in a cluster of three nodes',
  { tags: ['full'], timeout: 600_000 },
  async () => {
    const { nodes } = await Cluster.start(['a', 'b', 'c'])
    const [a, , c] = nodes
    const run = (...args: string[]) => godwit([...args, '--data', a!.data])

    const changed = await run('log', 'level', 'warn', '--component', 'store', '--no-headers')
    expect(changed).toEqual({ code: 0, out: 'a\tstore\twarn\t\nb\tstore\twarn\t\nc\tstore\twarn\t\n', err: '' })
    await run('log', 'level', 'configured', '--component', 'store', '--node', 'b')
    const { out } = await run('log', 'level', '--component', 'store', '--json')
    const levels = out
      .trimEnd()
      .split('\n')
      .map((line) => (JSON.parse(line) as { level: string }).level)
    expect(levels).toEqual(['warn', 'info', 'warn'])

    expect(await run('config', 'reload', '--node', 'b')).toMatchObject({ code: 0, out: '' })
    expect(await run('config', 'reload', '--node', 'x')).toMatchObject({ code: 4, out: '' })

    expect((await run('check', 'cluster')).out).toContain('OK - 0 of 3 nodes unreachable')
    await c!.kill()
    await a!.until('without c', ({ nodes: seen }) => seen.some(({ node, state }) => node === 'c' && state !== 'alive'))
    expect(await run('check', 'cluster')).toEqual({
      code: 1,
      out: 'GODWIT CLUSTER WARNING - 1 of 3 nodes unreachable: c | unreachable=1;1;2\n',
      err: '',
    })
  },
)
