import { parseJson } from '../../base/util/attempt.ts'
import { compare } from '../../base/util/compare.ts'
import {
  array,
  boolean,
  nullable,
  number,
  object,
  objectWith,
  optional,
  record,
  type Shape,
  string,
  type TypeOf,
} from '../../coordination/port/wire/shapes.ts'
import type { Control } from '../commands/command.ts'
import { timeChars, timeText } from '../commands/outcomes.ts'
import type { StageSettings } from '../commands/stages.ts'

// The keys of the table `desired`. Each row but a trial is JSON.
//
//   o id                 the `Setting`s for the devices with this ID
//   s selection          the `Setting`s for a selection
//   r change             a `Rollout`
//   t change device      the `Trial` of one device in a rollout
//   p                    the `Pause`

/** The conditions are those of the device filter. */
export type Selection = TypeOf<typeof selectionShape>
const selectionShape = objectWith({
  id: optional(string),
  user: optional(string),
  group: optional(string),
  tenant: optional(string),
  where: optional(string),
  /** For one device: its client ID was not known, so it is any client of the user. */
  isAnyClient: optional(boolean),
  /** For one device: a later user with the same name does not inherit the value. */
  account: optional(string),
  /** The device limit of the caller who has made the change. The values apply only while a device is within it. */
  limit: optional(objectWith({ group: optional(string), tenant: optional(string), where: optional(string) })),
})

/** The latest value of one attribute for one selection. */
export type Setting = TypeOf<typeof settingShape>
const settingShape = objectWith({
  to: selectionShape,
  name: string,
  /** Null: it was removed. */
  value: nullable(string),
  /** The ID of the change. The greater one wins, and of equal ones the removal. */
  change: string,
})

/** A change that runs in stages. When it has finished, its values become `Setting`s. */
export interface Rollout extends StageSettings {
  readonly to: Selection
  readonly values: Readonly<Record<string, string>>
  readonly answerWithinSeconds?: number | undefined
  /** `isPaused`: it has stopped at its failure limit. */
  readonly control: Control
  readonly hasEnded: boolean
}

export type Pause = TypeOf<typeof pauseShape>
const pauseShape = objectWith({ revision: number, isPaused: boolean })

/**
 * A later state wins.
 *
 *   admitted ─▶ reported ─▶ succeeded      it has reported the values, and was heard again after that wake-up
 *      └▶ failed   └▶ lapsed               it is stuck, late or silent. It can still recover.
 */
const trialStates = ['admitted', 'failed', 'reported', 'lapsed', 'succeeded'] as const
export type TrialState = (typeof trialStates)[number]

export interface Trial {
  readonly state: TrialState
  readonly atMs: number
}

export const pauseKey = 'p'
const idChars = timeChars + 5

const settingsShape = array(settingShape)
const shapes: Readonly<Record<string, Shape<unknown>>> = {
  o: settingsShape,
  s: settingsShape,
  p: pauseShape,
  r: object<Rollout>({
    to: selectionShape,
    values: record(string),
    size: number,
    stopAfter: optional(object({ amount: number, isPercent: boolean })),
    maxInProgress: optional(number),
    answerWithinSeconds: optional(number),
    control: object<Control>({
      revision: number,
      isPaused: boolean,
      isRevocable: boolean,
      restarts: array(number),
      failed: number,
      unknown: number,
    }),
    hasEnded: boolean,
  }),
}

/** For the row of another node. */
export function isValidRow(key: string, row: string): boolean {
  if (key[0] === 't') return /^[0-4][\da-z]{9}$/.test(row)
  return shapes[key[0]!]?.fault(parseJson(row)) === undefined && Object.hasOwn(shapes, key[0]!)
}

/** IDs sort by time. @param random tells the changes of different nodes apart */
export function changeIdOf(ms: number, random: { below(limit: number): number }): string {
  const digits = idChars - timeChars
  const suffix = random.below(36 ** digits).toString(36)
  return timeText(ms) + suffix.padStart(digits, '0')
}

export function timeOfChange(id: string): number {
  return Number.parseInt(id.slice(0, timeChars), 36) || 0
}

export function isForDevice({ id, user, group, where }: Selection): boolean {
  return id !== undefined && !id.includes('*') && !user?.includes('*') && group === undefined && where === undefined
}

/** The same for equal selections. */
export function selectionKey({ id, user, group, tenant, where, isAnyClient, account, limit }: Selection): string {
  return JSON.stringify({ id, user, group, tenant, where, isAnyClient, account, limit })
}

export function settingsKey(to: Selection): string {
  return isForDevice(to) ? `o${to.id}` : `s${selectionKey(to)}`
}

export function settingsIn(row: string | undefined): Setting[] {
  return row === undefined ? [] : (JSON.parse(row) as Setting[])
}

/** Keeps the winner for each selection and attribute, in an order that is the same on all nodes. */
export function settingsRow(settings: readonly Setting[]): string {
  const placeOf = ({ to, name }: Setting): string => selectionKey(to) + name
  const sorted = settings.toSorted(
    (one, other) =>
      compare(placeOf(one), placeOf(other)) ||
      compare(other.change, one.change) ||
      Number(other.value === null) - Number(one.value === null),
  )
  return JSON.stringify(sorted.filter((one, at) => at === 0 || placeOf(one) !== placeOf(sorted[at - 1]!)))
}

export function trialKey(change: string, device: string): string {
  return `t${change}${device}`
}

export function trialNameOf(key: string): { readonly change: string; readonly device: string } {
  return { change: key.slice(1, 1 + idChars), device: key.slice(1 + idChars) }
}

export function trialRow({ state, atMs }: Trial): string {
  return trialStates.indexOf(state) + timeText(atMs)
}

export function trialIn(row: string): Trial {
  return { state: trialStates[Number(row[0])]!, atMs: Number.parseInt(row.slice(1), 36) }
}

export function mergeRows(known: string, other: string, key: string): string {
  if (key[0] === 'o' || key[0] === 's') return settingsRow([...settingsIn(known), ...settingsIn(other)])
  return (rankOf(other, key) - rankOf(known, key) || compare(other, known)) > 0 ? other : known
}

/** The text decides between equal ranks. */
function rankOf(row: string, key: string): number {
  if (key[0] === 't') return 0
  if (key === pauseKey) return (JSON.parse(row) as Pause).revision
  const { hasEnded, control } = JSON.parse(row) as Rollout
  return hasEnded ? Number.MAX_SAFE_INTEGER : control.revision
}
