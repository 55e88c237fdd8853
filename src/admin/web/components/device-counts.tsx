import type { VNode } from 'preact'
import type { DeviceItem, DeviceSummary } from '../../api/devices.ts'
import { api } from '../../api/index.ts'
import { number, plural, visible } from '../format.ts'
import { useAnswer } from '../polling.ts'
import { linkTo } from '../router.ts'
import { Card, Empty, Loaded, Notices } from './display.tsx'
import { patternOf, type Values } from './form.tsx'
import { StateBar } from './state-bar.tsx'

type DeviceState = DeviceItem['state']

const meanings: Readonly<Record<DeviceState, string>> = {
  active: 'reported in time',
  silent: 'stopped reporting',
  refused: 'last attempt rejected',
  'never-seen': 'user never connected',
}

export const deviceStates = Object.keys(meanings) as readonly DeviceState[]

interface CountsProps {
  readonly title: string
  /** The search of the page Devices. The links keep it, and change only the state. */
  readonly filter: Values
  /** The state that the list below shows. Undefined: the counts are not above a list. */
  readonly current?: DeviceState | 'all'
  /** Shown below the bar. */
  readonly children?: (summary: DeviceSummary) => VNode
}

export function DeviceCounts({ title, filter, current, children }: CountsProps): VNode {
  const { data, error } = useAnswer(api.devices.summary, { ...filter, id: patternOf(filter.id) }, 'rare')
  const linkOf = (state?: DeviceState): string => linkTo('devices', { ...filter, state })
  const total = data && (
    <span class="total">
      {plural(data.total, 'device')}, {number(data.connected)} connected
    </span>
  )
  return (
    <Card title={title} actions={total}>
      {error === undefined ? (
        <Loaded from={{ data }}>
          {(counts) => <StateBar meanings={meanings} counts={counts} linkOf={linkOf} current={current} />}
        </Loaded>
      ) : (
        <Empty>Device counts are unavailable. {visible(error)}</Empty>
      )}
      {data && children?.(data)}
      <Notices texts={data?.incomplete ?? []} />
    </Card>
  )
}
