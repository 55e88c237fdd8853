import { expect, test } from 'vitest'
import { statsBetween } from '../../src/cli/commands/watch.ts'
import { startAdministered } from './administered.ts'
import { godwit } from './godwit.ts'

test('watch shows published messages, until Ctrl-C or --count', async () => {
  const { start, run, port } = await startAdministered()
  const watch = start(['watch', '--interval', '0.1', '--json'])
  await watch.out.until('"publishedPerSecond":0,')
  await godwit(`pub -p ${port} -t a -m x -q 1`.split(' '))
  await expect.poll(() => watch.out.text).toMatch(/"publishedPerSecond":(?!0,)/)
  watch.signal('SIGINT')
  expect(await watch.code).toBe(130)
  const args = ['watch', '--interval', '0.1', '-C', '2']
  expect((await run(args)).out).toMatch(/^TIME\tNODES.*\n(\S+Z\t1(\t0){6}\n){2}$/)
  expect((await run(args, { terminal: true })).out).toMatch(/^([^\t\n]{79}\n){3}$/)
})

test('rates are summed over the nodes that ran during the whole interval', () => {
  const node = (name: string, uptimeSeconds: number, published: number, expired = 0): never =>
    ({ node: name, uptimeSeconds, messages: { published, dropped: { expired } } }) as never
  const before = [node('a', 50, 100), node('b', 50, 0), node('restarted', 50, 900), node('gone', 50, 900)]
  const now = [node('a', 60, 300, 1), node('b', 60, 100), node('restarted', 2, 5), node('new', 99, 900)]
  expect(statsBetween(before, now, 10)).toMatchObject({ nodes: 4, publishedPerSecond: 30, droppedPerSecond: 0.1 })
})
