import type { VNode } from 'preact'
import { Notices } from '../components/display.tsx'
import { visible } from '../format.ts'

/** The result of an action. With warnings, it stays in the dialog. */
export function outcomeOf(done: string, { warnings }: { readonly warnings: readonly string[] }): string | VNode {
  if (warnings.length === 0) return done
  return (
    <>
      <p>{visible(done)}</p>
      <Notices texts={warnings} />
    </>
  )
}
