import { isList } from '../json.ts'
import { RecordError } from '../record.ts'
import type { CostBudget } from './cost.ts'
import { type Overload, overload } from './overload.ts'
import { isMap } from './types.ts'

type Metric = Readonly<Record<string, unknown>>

const qualityOf = ({ properties }: Metric): unknown => (isMap(properties) ? properties['Quality'] : undefined)

/** Replaces each template by its members and parameters, which get its name as a prefix. Definitions have no readings. */
function flatten(budget: CostBudget, metrics: unknown, into: Metric[], parent?: Metric, prefix = ''): Metric[] {
  for (const sent of isList(metrics) ? metrics : []) {
    if (!isMap(sent) || typeof sent['name'] !== 'string')
      throw new RecordError('sparkplug.flatten needs a list of metrics')
    budget.spend(4)
    const name = prefix + sent['name']
    if (parent) budget.read(name)
    const metric = parent ? memberOf(parent, sent, name) : sent
    const { type, value } = metric
    if (type !== 'Template' || !isMap(value)) into.push(metric)
    else if (value['isDefinition'] !== true) {
      flatten(budget, value['metrics'], into, metric, `${name}/`)
      flatten(budget, value['parameters'], into, metric, `${name}.`)
    }
  }
  return into
}

/** A member without its own time or quality has that of its template. */
function memberOf(template: Metric, member: Metric, name: string): Metric {
  const { timestamp } = template
  const quality = qualityOf(member) === undefined ? qualityOf(template) : undefined
  return {
    ...(timestamp !== undefined && { timestamp }),
    ...member,
    name,
    ...(quality !== undefined && { properties: { ...(member['properties'] as object), Quality: quality } }),
  }
}

export const sparkplugFunctions: readonly Overload[] = [
  overload('sparkplug.flatten', ['list'], 'list', ([metrics], budget) => flatten(budget, metrics, [])),
]
