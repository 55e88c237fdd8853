import type { VNode } from 'preact'
import { Incomplete } from '../components/send-command.tsx'
import { visible } from '../format.ts'

/** The result of an action. With warnings, it stays in the dialog. */
export function outcomeOf(done: string, { warnings }: { readonly warnings: readonly string[] }): string | VNode {
  if (warnings.length === 0) return done
  return (
    <>
      <p>{visible(done)}</p>
      <Incomplete sentences={warnings} />
    </>
  )
}
