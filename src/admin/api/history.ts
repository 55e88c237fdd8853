import { z } from 'zod'
import { int } from './fields.ts'
import { paths } from './paths.ts'
import { contractOf, type Infer } from './route.ts'

const whole = (min: number, max: number) => z.coerce.number().int().min(min).max(max)
const source = z
  .string()
  .regex(/^\$(queue|stream|output)\/./, 'must be $queue/NAME, $stream/NAME or $output/NAME')
  .optional()
  .describe('`$queue/NAME`, `$stream/NAME` or `$output/NAME`. Default: the node metrics.')
const series = z
  .record(z.string(), z.array(z.number().nullable()))
  .describe('For each metric, one value per step. Null: nothing was recorded. Counters are given per second.')

export const historyContract = contractOf(paths.history, () => ({
  read: {
    summary: "Returns the last day's metrics for charts, aggregated across all nodes",
    scope: 'read',
    query: z.object({
      source,
      seconds: whole(1, 86_400).default(300).describe('The length of the range.'),
      until: whole(0, 1e11).optional().describe('Unix time of its end. Default: now.'),
    }),
    answer: z.object({
      start: int.describe('Unix time at which the first step begins.'),
      end: int.describe('Unix time at which the last step ends. That step can be shorter.'),
      stepSeconds: int,
      series,
      unreachable: z.array(z.string()).optional().describe('Nodes that did not respond.'),
    }),
  },
  nodes: {
    summary: "Returns each node's recorded metrics, by age",
    scope: 'read',
    nodes: 'all',
    query: z.object({
      source,
      ageMs: whole(0, 1e15).default(60_000).describe('How long ago the range begins.'),
      seconds: whole(0, 90_000).default(60).describe('Its length: at most 1,000 steps.'),
      stepSeconds: whole(1, 3600).default(1),
    }),
    answer: z.object({ series }),
  },
}))

export type HistorySeries = z.output<typeof series>
export type HistoryRange = Infer<typeof historyContract.nodes.query>
