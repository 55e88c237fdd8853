import { fingerprint } from '../../base/platform/fingerprint.ts'
import type { AlarmKind } from '../api/alarm-kinds.ts'
import type { ReportedAlarm } from './announcements.ts'

type Found = Pick<ReportedAlarm, 'alarm' | 'reason' | 'names' | 'node'>

/** Undefined: this alarm is about the node that reports it. */
type SubjectOf = (alarm: Found) => unknown[] | undefined

const byNames: SubjectOf = ({ reason, names }) => [reason, names]
/** Each node names the others, so a difference of one node would be several alarms. */
const byReason: SubjectOf = ({ reason }) => [reason]

/** The kinds that several nodes raise for one cause, and what tells their causes apart. */
const clusterSubjects: Readonly<Partial<Record<AlarmKind, SubjectOf>>> = {
  // The reason depends on which end of the link reports it.
  'node-down': ({ names }) => (names['node'] === undefined ? undefined : [names]),
  'node-displaced': byNames,
  'node-open': byReason,
  'no-node': byNames,
  limit: ({ reason }) => (reason?.startsWith('cluster-') ? [reason] : undefined),
  'stand-in': byNames,
  'devices-silent': byNames,
  'device-certificates': byNames,
  'command-stopped': byNames,
  'command-stalled': byNames,
  'desired-paused': byNames,
  'desired-stopped': byNames,
  'settings-differ': byReason,
  'clocks-differ': byReason,
}

export function isAboutCluster(alarm: Found): boolean {
  return clusterSubjectOf(alarm) !== undefined
}

export function alarmId(alarm: Found): string {
  const subject = clusterSubjectOf(alarm) ?? [alarm.reason, alarm.names, alarm.node]
  return fingerprint(JSON.stringify([alarm.alarm, ...subject]))
}

function clusterSubjectOf(alarm: Found): unknown[] | undefined {
  return clusterSubjects[alarm.alarm as AlarmKind]?.(alarm)
}
