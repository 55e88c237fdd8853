import type { OutputKind } from './kind.ts'
import { postgresKind } from './postgres.ts'
import { topicKind } from './topic.ts'

export const outputKinds: readonly OutputKind[] = [postgresKind, topicKind]
