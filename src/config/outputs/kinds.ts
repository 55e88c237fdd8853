import { influxdbKind } from './influxdb.ts'
import type { OutputKind } from './kind.ts'
import { postgresKind } from './postgres.ts'
import { topicKind } from './topic.ts'
import { webhookKind } from './webhook.ts'

export const outputKinds: readonly OutputKind[] = [postgresKind, webhookKind, influxdbKind, topicKind]
