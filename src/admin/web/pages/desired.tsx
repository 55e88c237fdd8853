import type { VNode } from 'preact'
import type { DesiredChange, DesiredRemoval } from '../../api/desired.ts'
import type { DeviceItem } from '../../api/devices.ts'
import { api } from '../../api/index.ts'
import { call } from '../api.ts'
import { Action } from '../components/action.tsx'
import { Destructive } from '../components/destructive.tsx'
import { Badge, Badges, Card, Code, Facts, Loaded } from '../components/display.tsx'
import { StateBar } from '../components/state-bar.tsx'
import { type Column, PagedTable } from '../components/table.tsx'
import { outcomeOf } from '../desired/outcome.tsx'
import { SetValues } from '../desired/set-values.tsx'
import { number, pairsText, plural, time, visible, words } from '../format.ts'
import { useDesiredSettings } from '../in-use.ts'
import { useIsLimited } from '../login.tsx'
import { useAnswer } from '../polling.ts'
import { goTo, linkTo, type PageProps } from '../router.ts'
import { linkToDevice } from './devices.tsx'

type State = Exclude<keyof DesiredChange['counts'], 'total'>

const meanings: Readonly<Record<State, string>> = {
  'in-sync': 'reported the values',
  pending: 'still to report them',
  stuck: 'does not comply',
}

const states = Object.keys(meanings) as readonly State[]

const changeColumns: Column<DesiredChange>[] = [
  {
    head: 'Values',
    cell: ({ id, values }) => <a href={linkTo('change', { id })}>{visible(pairsText(values), 120)}</a>,
  },
  { head: 'Selection', cell: (row) => visible(row.selection, 80) },
  { head: 'Created', cell: (row) => time(row.created) },
  { head: 'Stages', cell: ({ stages }) => stages && <Badge state={stages.state} />, isOptional: true },
  { head: 'Status', cell: ({ counts }) => <Badges states={states} counts={counts} /> },
  { head: 'Devices', cell: (row) => row.counts.total, right: true, wide: true },
]

export function Desired(): VNode {
  const { attributes = [] } = useDesiredSettings().data ?? {}
  return (
    <Card title="Changes" actions={attributes.length > 0 && <SetValues names={attributes} />}>
      <Paused />
      <PagedTable route={api.desired.list} query={{}} columns={changeColumns} rowKey={({ id }) => id}>
        {attributes.length > 0
          ? 'No desired values yet. Choose Set values, or set one on the page of a device.'
          : 'To keep the settings of devices at the values that you want, configure devices.desired.'}
      </PagedTable>
    </Card>
  )
}

/** How far one change has converged. */
export function Change({ query }: PageProps): VNode {
  const id = query.id ?? ''
  const state = states.find((name) => name === query.state)
  return (
    <Loaded from={useAnswer(api.desired.show, { id })}>
      {(change) => (
        <>
          <Summary change={change} />
          <Card title="Convergence" actions={<span class="total">{convergenceText(change)}</span>}>
            <StateBar
              meanings={meanings}
              counts={{ total: change.counts.total, states: change.counts }}
              linkOf={(state) => linkTo('change', { id, state })}
              current={state ?? 'all'}
            />
          </Card>
          <Card title={state ? `Devices: ${words(state)}` : 'Devices'}>
            <PagedTable
              route={api.devices.list}
              query={{ change: id, desired: state, natural: true }}
              columns={deviceColumns(id)}
              rowKey={linkToDevice}
            >
              {state ? 'No device has this state.' : 'No device matches yet, or other changes override these values.'}
            </PagedTable>
          </Card>
        </>
      )}
    </Loaded>
  )
}

function Paused(): VNode | null {
  const isLimited = useIsLimited()
  if (!useDesiredSettings().data?.paused) return null
  return (
    <p class="notice bad">
      Nothing is sent, because these values come from a backup and may be outdated.{' '}
      {!isLimited && (
        <Action
          label="Resume sending"
          scope="command"
          question="Resume sending? Every device whose reported values differ from those in the backup will be changed."
          run={async () => outcomeOf('Sending has resumed.', await call(api.desired.resume, {}))}
        />
      )}
    </p>
  )
}

function Summary({ change: { id, values, selection, created, stages, readOnly } }: { change: DesiredChange }): VNode {
  const removed = async (removal: DesiredRemoval): Promise<string | VNode> => {
    await goTo(linkTo('desired'))
    return outcomeOf('The change was removed.', removal)
  }
  const actions = (
    <>
      {stages && (
        <Action
          label="Resume"
          scope="command"
          primary={stages.state === 'stopped'}
          question={`Continue with a new first stage? ${plural(stages.inProgress, 'device')} in progress will count as failed.`}
          run={async () => outcomeOf('The change continues.', await call(api.desired.resumeChange, { id }))}
        />
      )}
      <Destructive
        label="Remove"
        scope="command"
        question="Remove this change? An earlier value then applies again, and is sent to the devices. Without one, they keep their settings."
        route={api.desired.delete}
        input={() => ({ id })}
        done={removed}
      />
    </>
  )
  const facts = {
    Values: <Code text={pairsText(values)} />,
    Selection: selection,
    Created: time(created),
    ...(stages && {
      Stages: <Badge state={stages.state} />,
      Reached: `${number(stages.succeeded)} succeeded, ${number(stages.inProgress)} in progress, ${number(stages.failed)} failed`,
    }),
    ...(stages?.failureLimit !== undefined && { 'Failure limit': stages.failureLimit }),
  }
  return (
    <Card title="Change" actions={!readOnly && actions}>
      <Paused />
      {stages?.state === 'stopped' && (
        <p class="notice bad">The change has stopped at its failure limit. Check its devices before you resume it.</p>
      )}
      <Facts of={facts} />
    </Card>
  )
}

function deviceColumns(change: string): Column<DeviceItem>[] {
  const reportOf = ({ desired }: DeviceItem): VNode => {
    const own = Object.entries(desired?.values ?? {}).filter(([, value]) => value.change === change)
    return <Code text={pairsText(Object.fromEntries(own.map(([name, { reported }]) => [name, reported ?? '–'])))} />
  }
  return [
    { head: 'Device', cell: (row) => <a href={linkToDevice(row)}>{visible(row.id, 120)}</a>, nowrap: true },
    { head: 'State', cell: ({ desired }) => desired && <Badge state={desired.state} /> },
    { head: 'Reported', cell: reportOf },
    { head: 'Since', cell: ({ desired }) => desired && time(desired.since), nowrap: true },
    { head: 'Reason', cell: ({ desired }) => desired?.why, isOptional: true },
  ]
}

/** Rounds down, so that 100% means every device. */
function convergenceText({ counts }: DesiredChange): string {
  return counts.total === 0 ? '' : `${Math.floor((100 * counts['in-sync']) / counts.total)}% in sync`
}
