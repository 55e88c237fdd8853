import type { VNode } from 'preact'
import { alarmsOf, type NodeAlarm } from '../../api/alarm-kinds.ts'
import { linksOf } from '../alarm-links.ts'
import { time, visible, words } from '../format.ts'
import { useLive } from '../live.tsx'
import { linkTo } from '../router.ts'
import { Card } from './display.tsx'

/** Each node reports a node that is down, with its own count of waiting messages. These alarms become one. */
export function distinctAlarms(status: Parameters<typeof alarmsOf>[0]): NodeAlarm[] {
  const all = alarmsOf(status)
  const down = all.filter(({ alarm }) => alarm === 'node-down')
  return all.flatMap((one) => {
    const name = one.alarm === 'node-down' ? one.names?.node : undefined
    const same = name === undefined ? [] : down.filter(({ names }) => names?.node === name)
    if (same.length < 2) return [one]
    const node = same.map(({ node }) => node).join(', ')
    const why = one.reason === undefined ? '' : ` (${one.reason})`
    return one === same[0] ? [{ ...one, node, text: `node ${name} is unreachable${why}` }] : []
  })
}

/** @param showsNodes says on which node each alarm is */
export function AlarmList({ alarms, showsNodes }: { alarms: readonly NodeAlarm[]; showsNodes: boolean }): VNode {
  // The first node serves the dashboard.
  const { node: ownNode = '', links = [] } = useLive().sample?.nodes[0] ?? {}
  const serving = { node: ownNode, dead: links.filter(({ state }) => state === 'dead').map(({ node }) => node) }
  return (
    <Card title="Active alarms">
      <div class="alarm-list" tabIndex={0}>
        {alarms.map((alarm) => {
          const { severity, node, text, reason, remedy, since } = alarm
          return (
            <div class="alarm">
              <span class={`badge ${severity === 'critical' ? 'bad' : 'warn'}`}>{severity}</span>
              <div>
                <b>{visible(reason === undefined ? text : text.replace(`(${reason})`, () => `(${words(reason)})`))}</b>
                {remedy !== undefined && <p>What to do: {visible(remedy)}</p>}
                <p>
                  {linksOf(alarm, serving).map((link) => (
                    <a href={linkTo(link.page, link.query)}>{visible(link.text, 120)}</a>
                  ))}
                  {since !== undefined && ` since ${time(since)}`}
                  {showsNodes && ` on node ${visible(node)}`}
                </p>
              </div>
            </div>
          )
        })}
      </div>
    </Card>
  )
}
