import { expect, test } from 'vitest'
import { DeviceTopic } from '../../../../src/fleet/devices/gateways/device-topic.ts'
import { RecentReport, RecentReports } from '../../../../src/fleet/devices/gateways/recent-reports.ts'
import type { Reporter } from '../../../../src/fleet/devices/gateways/reporter.ts'
import { SeededRandom } from '../../../support/random.ts'

test('the table has the reports and times that a map has, also for two owners with equal hashes', () => {
  const random = new SeededRandom(1)
  const table = new RecentReports()
  const model = new Map<string, number>()
  const entry = new DeviceTopic('%d')
  for (let step = 1; step <= 20_000; step++) {
    const tag = 1 + random.below(2)
    const reporter = { ownerKey: `user ${tag}` } as Reporter
    const name = Buffer.from(String(random.below(550)))
    const key = `${tag}/${name.toString()}`
    table.seek(7, name, 0, name.length)
    const found = table.found(reporter)
    expect(found && `${found.key} ${table.settle(found).seenMs}`).toBe(model.get(key) && `${key} ${model.get(key)}`)
    expect(table.touch(tag, 0)).toBe(false)
    if (found && random.once(2)) {
      table.delete(found)
      model.delete(key)
      continue
    }
    const report = found ?? new RecentReport(key, reporter, entry, '')
    if (!found) table.add(report)
    table.mark(report, tag, 0)
    table.touch(tag, step)
    model.set(key, step)
  }
})
