import type { VNode } from 'preact'
import type { NodeAlarm } from '../../api/alarm-kinds.ts'
import { time, visible } from '../format.ts'
import { Card, ClientLink } from './display.tsx'

/** @param showsNodes says on which node each alarm is */
export function AlarmList({ alarms, showsNodes }: { alarms: readonly NodeAlarm[]; showsNodes: boolean }): VNode {
  return (
    <Card title="Active alarms">
      <div class="alarms" tabIndex={0}>
        {alarms.map(({ alarm, severity, node, text, names, remedy, since }) => (
          <div class={`notice ${severity === 'critical' ? 'bad' : 'warn'}`}>
            <p>
              <b>{visible(text)}</b>
            </p>
            {remedy !== undefined && <p>What to do: {visible(remedy)}</p>}
            <p>
              {severity} · <code>{visible(alarm)}</code>
              {showsNodes && ` · on node ${visible(node)}`}
              {since !== undefined && ` · since ${time(since)}`}
              {names?.client !== undefined && (
                <>
                  {' · '}
                  <ClientLink client={names.client} {...(names.tenant !== undefined && { tenant: names.tenant })} />
                </>
              )}
            </p>
          </div>
        ))}
      </div>
    </Card>
  )
}
