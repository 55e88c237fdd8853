import { csvLine, withByteOrderMark } from '../../api/csv-text.ts'
import { csvColumns } from '../../api/device-csv.ts'
import type { DeviceItem } from '../../api/devices.ts'
import { api, type InputOf, pagesOf } from '../../api/index.ts'
import { call } from '../api.ts'
import { download } from '../download.ts'

/** The largest page of the REST API. */
const limit = 1000

/** Saves all matching devices as `devices.csv`. If a request fails, nothing is saved. */
export async function exportDevices(
  search: InputOf<typeof api.devices.list>,
  onProgress: (count: number) => void,
): Promise<{ count: number; incomplete: string[] }> {
  const devices: DeviceItem[] = []
  const incomplete = new Set<string>()
  // Sorted by ID: in an order by time, a device that reports meanwhile would move to another page.
  const query = { ...search, sort: 'id', natural: true, limit } as const
  for await (const page of pagesOf((cursor?: string) => call(api.devices.list, { ...query, cursor }))) {
    devices.push(...page.items)
    for (const sentence of page.incomplete ?? []) incomplete.add(sentence)
    onProgress(devices.length)
  }
  const columns = csvColumns(devices)
  const records = [
    columns.map(({ head }) => head),
    ...devices.map((device) => columns.map(({ plain }) => plain(device))),
  ]
  download('devices.csv', withByteOrderMark(records.map(csvLine).join('')))
  return { count: devices.length, incomplete: [...incomplete] }
}
