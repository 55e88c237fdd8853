// @run full
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import { expect, test } from 'vitest'
import { godwit } from '../../support/program.ts'
import { startNodes } from './nodes.ts'
import { startPostgres } from './server.ts'

const patient = { timeout: 40_000, interval: 500 }

test(
  'a takeover and a return fetch only the difference, and a damaged warm copy loses nothing',
  { tags: ['full'] },
  async () => {
    const store = { segmentBytes: 2 ** 20, checkpointBytes: 2 ** 20 }
    const nodes = await startNodes([(await startPostgres()).port], [{ store }, { store }, { store }])
    const [a, b, c] = [nodes[0]!.broker, nodes[1]!.broker, nodes[2]!.broker]
    const client = (port: number, ...args: string[]) =>
      godwit([...args, '-h', '127.0.0.1', '-p', String(port), '-q', '1']).ended()
    const session = (name: string) => ['sub', '-i', name, '-t', name, '--disable-clean-session']
    const status = async () => (await c.command('cluster', 'status')).out
    const missingBytes = (log: string) =>
      Number(/missingBytes\D+(\d+)/.exec(/.*restoring the data directory.*/.exec(log)![0])![1])
    const payload = 'x'.repeat(50_000)
    const warmLog = join(b.data, 'stand-ins', 'node-a', 'log')
    const fill = async (name: string) => {
      expect((await client(a.port, ...session(name), '-E')).code).toBe(0)
      expect((await client(a.port, 'pub', '-t', name, '-m', payload, '--repeat', '160')).code).toBe(0)
      await expect
        .poll(() => readdirSync(warmLog).join() === readdirSync(join(a.data, 'log')).join(), patient)
        .toBe(true)
      await expect.poll(status, patient).toMatch(/^a\s.*b \(ready\)/m)
    }

    await fill('first')
    await a.kill(false)
    await expect.poll(() => b.program.err.text, patient).toContain('has taken over its replica')
    await a.start()
    for (const { program } of [a, b]) expect(missingBytes(program.err.text)).toBeLessThan(3_000_000)

    await fill('second')
    const damaged = join(warmLog, readdirSync(warmLog).sort().at(-5)!)
    await expect
      .poll(() => readFileSync(join(warmLog, '..', 'sealed-files'), 'utf8'), patient)
      .toContain(basename(damaged))
    writeFileSync(damaged, readFileSync(damaged).fill(0, 100_000, 100_010))
    await a.kill(false)
    await expect.poll(() => b.program.err.text, patient).toContain('in the warm copy is corrupt')
    const { out } = await client(c.port, ...session('second'), '-C', '160')
    expect(out.split('\n').filter((line) => line === payload)).toHaveLength(160)
  },
)
