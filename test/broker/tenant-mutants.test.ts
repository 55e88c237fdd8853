import { cpSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { afterAll, expect, test } from 'vitest'
import type * as Simulation from './tenant-simulation.ts'

// Mutation tests of the separation of tenants: each bug changes one line, and the comparison with one broker per tenant must fail.

type Mutant = readonly [what: string, file: string, line: string, instead: string]

const mutants: readonly Mutant[] = [
  [
    'sessions of different tenants share their client ids',
    'broker/connect.ts',
    'sessionKey(root?.tenant, ',
    'sessionKey(undefined, ',
  ],
  [
    'a filter does not get the prefix of the tenant',
    'broker/subscribing.ts',
    'const within = root.filter(filter)',
    'const within = filter',
  ],
  [
    'the filter of a shared subscription loses its group',
    'mqtt/tenant-topic-prefix.ts',
    '`$share/${group}/${inside}`',
    'inside',
  ],
  [
    'UNSUBSCRIBE does not find a filter with the prefix',
    'broker/subscribing.ts',
    'return root ? root.filter(filter) : filter',
    'return filter',
  ],
  ['the topic of a will does not get the prefix', 'broker/connect.ts', 'root.topic(will.topic)', 'will.topic'],
  [
    'a published topic does not get the prefix',
    'mqtt/connection.ts',
    'topics.atPrefix(prefix.bytes, chunk, start, end)',
    'topics.at(chunk, start, end)',
  ],
  ['clients receive topics with the prefix', 'mqtt/output.ts', 'message.topic.wire', 'message.topic.bytes'],
  [
    'the prefix counts towards the maximum packet size',
    'mqtt/sender.ts',
    'message.topic.wire.length + (packetId',
    'message.topic.bytes.length + (packetId',
  ],
  [
    'rules are compared with topics that have the prefix',
    'access/permissions.ts',
    'new RequestedTopic(topic.shown)',
    'new RequestedTopic(topic.name)',
  ],
  [
    'rules are compared with filters that have the prefix',
    'access/permissions.ts',
    'this.#granted(new RequestedTopic(clientFilter(filter)))',
    'this.#granted(new RequestedTopic(filter))',
  ],
  ['clients without a tenant can publish to topics of a tenant', 'broker/publishing.ts', ' || isTenantTopic(name)', ''],
  [
    'clients without a tenant can subscribe to topics of a tenant',
    'broker/subscribing.ts',
    'root === undefined ? isTenantTopic(filter)',
    'root === undefined ? false',
  ],
  [
    'subscriptions of an ended session still count',
    'sessions/session.ts',
    'this.tenant.subscriptions -= this.#subscriptions.size',
    '',
  ],
  [
    'restored subscriptions do not count',
    'sessions/sessions.ts',
    'tenant.subscriptions += session.subscriptions.size',
    '',
  ],
  [
    'deleted retained messages still count',
    'retain/retained.ts',
    'this.#count(kept.name, -1,',
    'this.#count(kept.name, 0,',
  ],
  [
    'ended sessions still count',
    'broker/tenants.ts',
    'if (--tenant.sessions > 0) return',
    'if (tenant.sessions > 0) return',
  ],
]

const folder = mkdtempSync(join(tmpdir(), 'godwit-tenants-'))
afterAll(() => rmSync(folder, { recursive: true }))

test.each(mutants)('the text to replace occurs once: %s', (_, file, line) => {
  expect(readFileSync(join('src', file), 'utf8').split(line).length).toBe(2)
})

// Only every other bug by default, to save time. MUTANTS=all runs all of them.
const selected = mutants.filter((_, at) => at % 2 === 0 || process.env['MUTANTS'] === 'all')
for (const [at, [what, file, line, instead]] of selected.entries())
  test(`detects: ${what}`, { timeout: 600_000 }, async () => {
    const root = join(folder, `${at}`)
    for (const part of ['src', ...['broker', 'fuzz', 'sim', 'support'].map((name) => `test/${name}`)])
      cpSync(part, join(root, part), { recursive: true })
    symlinkSync(resolve('node_modules'), join(root, 'node_modules'))
    const path = join(root, 'src', file)
    const parts = readFileSync(path, 'utf8').split(line)
    writeFileSync(path, parts.join(instead))
    const { simulateTenants } = (await import(join(root, 'test/broker/tenant-simulation.ts'))) as typeof Simulation
    await expect(simulateTenants(1, 50)).rejects.toThrow(/^seed /)
  })
