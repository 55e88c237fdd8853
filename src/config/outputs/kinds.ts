import type { OutputKind } from './kind.ts'

export const outputKinds: readonly OutputKind[] = []
