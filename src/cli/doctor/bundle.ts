import { createHmac, randomBytes } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import type { Setting } from '../../admin/configuration.ts'
import type { ListPage } from '../../admin/methods.ts'
import type { SessionSummary } from '../../admin/sessions.ts'
import type { Config } from '../../config/config.ts'
import { keysOf } from '../../config/keys.ts'
import type { Flags } from '../../config/overrides.ts'
import { settingsOf } from '../../config/settings.ts'
import { availableMemory } from '../../platform/memory.ts'
import { version } from '../../version.ts'
import type { AdminClient } from '../admin/client.ts'
import { CliError, Exit, type Io } from '../io.ts'
import type { Finding } from './finding.ts'

interface Contents {
  readonly findings: readonly Finding[]
  readonly config: Config | undefined
  readonly client: AdminClient | undefined
  readonly flags: Flags
  readonly env: Io['env']
}

/**
 * Writes a support bundle. Only values that cannot be secrets are copied; everything else is left out or hashed.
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
    findings: findings.map(({ level, subject, message, redacted = message }) => ({
      level,
      subject,
      message: redacted,
    })),
    settings: config ? settingsOf(config, { flags, env }).flatMap(redactedSetting) : [],
    variables: Object.keys(env).filter((name) => name.startsWith('GODWIT_')),
    ...(client && { metrics: await metrics(client), sessions: await sessions(client, hash) }),
  }
  try {
    writeFileSync(file, `${JSON.stringify(bundle, undefined, 2)}\n`, { mode: 0o600 })
  } catch (fault) {
    throw new CliError(Exit.failure, `cannot write ${file}: ${(fault as Error).message}`)
  }
  return key
}

/** Keys whose value is one of a few words. */
const choices = new Set([...keysOf()].filter(({ schema }) => 'enum' in schema).map(({ key }) => key))

/** Other texts, such as names of files, users, tenants and topics, are left out. */
function redactedSetting({ key, value, source }: Setting): readonly object[] {
  if (/^(permissions|tenants)\b/.test(key)) return []
  const isChoice = choices.has(key.replace(/\.\d+/g, '[]'))
  const isShown =
    typeof value === 'number' || typeof value === 'boolean' || isChoice || /^listeners\.\d+\.url$/.test(key)
  return [{ key, value: isShown ? value : '(set)', isDefault: source === 'default' }]
}

/** Labels contain no client ids and user names, but names of tenants. */
async function metrics(client: AdminClient): Promise<readonly string[]> {
  const lines = (await client.text('/metrics')).split('\n')
  return lines.filter((line) => line !== '' && !line.startsWith('#') && !line.startsWith('godwit_tenant_'))
}

/** The sessions with the longest queues. */
async function sessions(client: AdminClient, hash: (text: string) => string): Promise<readonly object[]> {
  const { items } = await client.get<ListPage<SessionSummary>>('/v1/sessions?sort=queued&descending=true&limit=50')
  return items.map(({ client: id, user, state, since, subscriptions, queued, inflight, bytes }) => ({
    client: hash(id),
    ...(user !== undefined && { user: hash(user) }),
    ...{ state, since, subscriptions, queued, inflight, bytes },
  }))
}
