import { z } from 'zod'

/**
 * Query parameter of live data: where each node continues. Nodes number their data separately.
 *
 *   after=a:17,b:4     only what is behind 17 on node a, and behind 4 on node b; all other nodes: the latest
 *   after=17           on every node
 */
export const positions = z
  .string()
  .optional()
  .transform((text, context) => {
    const parsed = new Map<string, number>()
    for (const part of text === undefined ? [] : text.split(',')) {
      const [, node = '', number] = /^(?:([a-z0-9-]+):)?([0-9]{1,16})$/.exec(part) ?? []
      if (number === undefined) {
        context.addIssue('must be a number, or a number for each node: a:17,b:4')
        return z.NEVER
      }
      parsed.set(node, Number(number))
    }
    return parsed
  })
  .describe('Only what came later: `next` of the previous answer, as `node:next` for each node, joined by commas.')

/** The position for one node. */
export function positionOf(given: ReadonlyMap<string, number>, node: string): number | undefined {
  return given.get(node) ?? given.get('')
}
