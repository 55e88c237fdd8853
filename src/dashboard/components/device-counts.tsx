import type { VNode } from 'preact'
import type { DeviceItem, DeviceSummary } from '../../api/devices.ts'
import { api } from '../../api/index.ts'
import { many, number, visible, words } from '../format.ts'
import { useAnswer } from '../polling.ts'
import { linkTo } from '../router.ts'
import { Card, Empty, Loaded } from './display.tsx'
import { patternOf, type Values } from './form.tsx'
import '../styles/devices.css'

type DeviceState = DeviceItem['state']

const meanings: Readonly<Record<DeviceState, string>> = {
  active: 'reported in time',
  silent: 'stopped reporting',
  refused: 'last attempt refused',
  'never-seen': 'user never connected',
}

export const deviceStates = Object.keys(meanings) as readonly DeviceState[]

interface CountsProps {
  readonly title: string
  /** The search of the page Devices. The links keep it, and change only the state. */
  readonly filter: Values
  /** The state that the list below shows. Undefined: the counts are not above a list. */
  readonly current?: DeviceState | 'all'
}

/** The number of devices in each state, as a bar whose parts lead to the list of these devices. */
export function DeviceCounts({ title, filter, current }: CountsProps): VNode {
  const { data, error } = useAnswer(api.devices.summary, { ...filter, id: patternOf(filter.id) }, 'rare')
  const total = data && (
    <span class="total">
      {many(data.total, 'device')}, {number(data.connected)} connected
    </span>
  )
  return (
    <Card title={title} actions={total}>
      {error === undefined ? (
        <Loaded from={{ data }}>{(counts) => <Bar counts={counts} filter={filter} current={current} />}</Loaded>
      ) : (
        <Empty>The devices cannot be counted. {visible(error)}</Empty>
      )}
    </Card>
  )
}

function Bar({ counts, filter, current }: Omit<CountsProps, 'title'> & { counts: DeviceSummary }): VNode {
  const linkOf = (state?: DeviceState): string => linkTo('devices', { ...filter, state })
  const { states } = counts
  return (
    <div class="device-counts">
      {/* The labelled links below have the same targets, so keyboards and screen readers skip the parts. */}
      <div class="parts" aria-hidden="true">
        {deviceStates
          .filter((state) => states[state] > 0)
          .map((state) => (
            <a
              key={state}
              data-state={state}
              href={linkOf(state)}
              tabIndex={-1}
              title={`${number(states[state])} ${words(state)}`}
              style={{ flexGrow: states[state] }}
            />
          ))}
      </div>
      <div class="states">
        {current && (
          <a href={linkOf()} aria-current={current === 'all' || undefined}>
            <b>{number(counts.total)}</b> all <small>in any state</small>
          </a>
        )}
        {deviceStates.map((state) => (
          <a key={state} data-state={state} href={linkOf(state)} aria-current={current === state || undefined}>
            <b>{number(states[state])}</b> {words(state)} <small>{meanings[state]}</small>
          </a>
        ))}
      </div>
    </div>
  )
}
