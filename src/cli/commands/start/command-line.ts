import { Command } from 'commander'
import type { Flags } from '../../../node/config/overrides.ts'
import { configFlags } from '../../support/config-flags.ts'
import { shellWord } from '../../support/text.ts'

/** The command that starts a node with these flags. Output may be recorded, so it does not have the join token. */
export function startLine(invocation: string, flags: Flags): string {
  const words = configFlags(new Command()).options.flatMap((option) =>
    [flags[option.attributeName() as keyof Flags] ?? []].flat().flatMap((value) => {
      if (typeof value !== 'string') return value ? option.long! : []
      return [option.long!, option.long === '--join-token' ? 'TOKEN' : shellWord(value)]
    }),
  )
  return [invocation, 'start', ...words].join(' ')
}

/** The command of this start with some other flags. */
export type StartWith = (changed: Flags) => string
