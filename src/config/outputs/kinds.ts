import type { OutputKind } from './kind.ts'
import { postgresKind } from './postgres.ts'

export const outputKinds: readonly OutputKind[] = [postgresKind]
