import { createHmac, randomBytes } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { api } from '../../../admin/api/index.ts'
import type { Config } from '../../../node/config/config.ts'
import { type Flags, variables } from '../../../node/config/overrides.ts'
import { settingsOf } from '../../../node/config/settings.ts'
import { availableMemory } from '../../../base/platform/process/memory.ts'
import { version } from '../../../base/version.ts'
import type { AdminClient } from '../../support/admin/client.ts'
import type { Io } from '../../support/io.ts'
import { bundledFinding, bundledSample, bundledSetting, type Hash } from './bundle-fields.ts'
import type { Finding } from './checks.ts'
import { withFileFaults } from '../../support/errors.ts'

interface Contents {
  readonly findings: readonly Finding[]
  readonly config: Config | undefined
  readonly client: AdminClient | undefined
  readonly flags: Flags
  readonly env: Io['env']
}

/**
 * Writes a support bundle. Only values that `bundle-fields.ts` lists are copied; everything else is left out or hashed.
 * @returns the key of the hashes
 */
export async function writeBundle(file: string, contents: Contents): Promise<string> {
  const { findings, config, client, flags, env } = contents
  const key = randomBytes(16).toString('hex')
  const hash = (text: string): string => createHmac('sha256', key).update(text).digest('hex').slice(0, 16)
  const { platform, arch, versions } = process
  const bundle = {
    schemaVersion: 1,
    created: new Date().toISOString(),
    godwit: version,
    system: { node: versions.node, platform, arch, memoryBytes: availableMemory().bytes },
    findings: findings.map((finding) => bundledFinding(finding, hash)),
    settings: config ? settingsOf(config, { flags, env }).flatMap((setting) => bundledSetting(setting, hash)) : [],
    variables: Object.keys(env).filter((name) => variables.has(name)),
    ...(client && { metrics: await metrics(client, hash), sessions: await sessions(client, hash) }),
  }
  const text = `${JSON.stringify(bundle, undefined, 2)}\n`
  await withFileFaults(`write ${file}`, () => writeFileSync(file, text, { mode: 0o600 }))
  return key
}

async function metrics(client: AdminClient, hash: Hash): Promise<readonly string[]> {
  return (await client.text(api.metrics.read, {})).split('\n').flatMap((line) => bundledSample(line, hash))
}

/** The sessions with the longest queues. */
async function sessions(client: AdminClient, hash: Hash): Promise<readonly object[]> {
  const { items } = await client.call(api.sessions.list, { sort: 'queued', descending: true, limit: 50 })
  return items.map(({ client: id, user, state, since, subscriptions, queued, inflight, bytes }) => ({
    client: hash(id),
    ...(user !== undefined && { user: hash(user) }),
    state,
    since,
    subscriptions,
    queued,
    inflight,
    bytes,
  }))
}
