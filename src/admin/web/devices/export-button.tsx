import type { VNode } from 'preact'
import { useState } from 'preact/hooks'
import type { api, InputOf } from '../../api/index.ts'
import { toast } from '../components/toast.tsx'
import { number, plural } from '../format.ts'

export function ExportCsv({ search }: { search: InputOf<typeof api.devices.list> }): VNode {
  const [fetched, setFetched] = useState<number>()
  const isBusy = fetched !== undefined
  const run = async (): Promise<void> => {
    setFetched(0)
    try {
      const { count, incomplete } = await (await import('./csv-export.ts')).exportDevices(search, setFetched)
      const text = [`Exported ${plural(count, 'device')} to devices.csv.`, ...incomplete].join(' ')
      toast(text, incomplete.length > 0 ? 'warn' : 'good')
    } catch (fault) {
      toast(`The export failed. ${(fault as Error).message}`, 'bad')
    }
    setFetched(undefined)
  }
  return (
    <button aria-busy={isBusy} onClick={() => isBusy || void run()}>
      {fetched ? `Exporting: ${number(fetched)}` : 'Export CSV'}
    </button>
  )
}
