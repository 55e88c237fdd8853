import type { AttributeCondition } from '../api/attribute-conditions.ts'
import type { CommandRequest } from '../api/commands.ts'
import type { DeviceFilter } from '../api/devices.ts'
import type { Device, ListGap } from '../../fleet/devices/device.ts'
import { assert } from '../../base/message/reason.ts'
import { inSlices, type Steps, visitInSteps } from '../../base/util/steps.ts'
import { isComparison } from '../devices/comparison.ts'
import { gapTest } from '../devices/gaps.ts'
import type { DeviceScans } from '../devices/scans.ts'
import {
  ambiguousId,
  conditionsIn,
  type DeviceTest,
  deviceTest,
  isOwnedBy,
  SkippedValues,
} from '../devices/selection.ts'
import { AdminProblem, malformed } from '../http/problem.ts'
import type { AdminServices } from '../services.ts'
import { TextPattern } from '../text-pattern.ts'
import { type Continuation, isContinuation } from './continuation.ts'
import { Doubts, type SelectionDoubts } from './doubts.ts'

type Selection = CommandRequest['to']
type GivenName = NonNullable<Selection['devices']>[number]

export interface SelectionParts extends Pick<AdminServices, 'clock'> {
  readonly scans: DeviceScans
}

/**
 * Visits each device that meets all conditions of `to` once.
 * @param continuation applies `failedIn` and `remainingIn`, so `to` may have them only with it
 * @returns what the list cannot tell about this selection
 * @throws AdminProblem that names the field; some devices may have been visited
 */
export async function selectDevices(
  parts: SelectionParts,
  to: Selection,
  visit: (device: Device) => void,
  continuation?: Continuation,
): Promise<SelectionDoubts> {
  assert(continuation !== undefined || !isContinuation(to))
  const { devices, failedIn: _, remainingIn: __, all, ...filter } = to
  if (!all && devices === undefined && !isContinuation(to) && !hasCondition(filter))
    throw malformed('to: a condition is required; specify devices or a group, or set all to true')
  const { where = '', ...others } = filter
  const skipped = new SkippedValues()
  const meetsWhere = filterTest({ where }, parts.clock.wall(), skipped)
  const meetsOthers = filterTest(others, parts.clock.wall(), skipped)
  const named = devices && (await inSlices(NamedDevices.of(devices), parts.clock))
  const conditions = conditionsIn(where).filter(({ value, operator }) => value !== '' && !isComparison(operator))
  const spellings = conditions.map((condition) => new ValueSpelling(condition))
  const isSelected: DeviceTest = (device) => {
    if (!meetsOthers(device) || continuation?.includes(device) === false) return false
    for (const spelling of spellings) spelling.compare(device)
    return meetsWhere(device)
  }
  // With `!=`, a misspelt name matches every device.
  const unknown = new Set(named ? [] : conditions.filter(({ operator }) => operator === '!=').map(({ name }) => name))
  const doubts = new Doubts(named === undefined)
  const ofList = await parts.scans.complete()
  if (!named) for (const why of ofList) doubts.ofList(why)
  if (parts.scans.needsTimes(filter)) skipped.isUnconfirmed = await parts.scans.fetchTimes(named?.ids ?? 'all')
  const mayBeSelected = gapTest(filter)
  const { user = '' } = filter
  const isOneUser = /^[^*]+$/.test(user) && unknown.size === 0
  const take = (device: Device): void => {
    if (continuation?.admit(device) === false) return
    doubts.selected(device)
    visit(device)
  }
  await parts.scans.read({
    names: named?.ids ?? (isOneUser ? [user] : undefined),
    visitGap(gap) {
      const isMeant = named ? named.offerGap(gap) : !isContinuation(to)
      if (isMeant && mayBeSelected(gap)) doubts.gap(gap)
    },
    visit(device) {
      if (unknown.size > 0) for (const name of unknown) if (device.attribute(name) !== undefined) unknown.delete(name)
      if (named ? named.offer(device, isSelected) : isSelected(device)) take(device)
    },
  })
  for (const device of named?.rejectedOnly() ?? []) take(device)
  named?.check()
  const [name] = unknown
  if (name !== undefined)
    throw malformed(`to.where: no device has the attribute ${quoted(name)}; correct or remove its condition`)
  for (const spelling of spellings) spelling.check()
  const { result } = doubts
  return { ...result, incomplete: [...skipped.sentences, ...result.incomplete] }
}

/** Finds a value that the devices have only in another letter case: `site!=north` would include those in `North`. */
class ValueSpelling {
  readonly #condition: AttributeCondition
  readonly #exact: TextPattern
  readonly #lowerCase: TextPattern
  #isFound = false
  #otherCase: string | undefined

  constructor(condition: AttributeCondition) {
    this.#condition = condition
    this.#exact = new TextPattern(condition.value)
    this.#lowerCase = new TextPattern(condition.value.toLowerCase())
  }

  /** @param device meets all conditions but `where`, so that the values of another group or tenant hide no mistake */
  compare(device: Device): void {
    const value = this.#isFound ? undefined : device.attribute(this.#condition.name)
    if (!value) return
    if (this.#exact.matches(value)) this.#isFound = true
    else if (this.#otherCase === undefined && this.#lowerCase.matches(value.toLowerCase())) this.#otherCase = value
  }

  /** Call it after the scan. @throws AdminProblem */
  check(): void {
    if (this.#isFound || this.#otherCase === undefined) return
    const { name, value } = this.#condition
    throw malformed(
      `to.where: these devices have ${quoted(this.#otherCase)} as ${quoted(name)}, but not ${quoted(value)}; correct the letter case`,
    )
  }
}

/** An empty `where` matches every device, and must not stand in for `all`. */
function hasCondition({ where = '', ...others }: DeviceFilter): boolean {
  return /[^,]/.test(where) || Object.values(others).some((value) => value !== undefined)
}

function filterTest(filter: DeviceFilter, wallMs: number, skipped?: SkippedValues): DeviceTest {
  try {
    return deviceTest(filter, wallMs, skipped)
  } catch (error) {
    throw error instanceof AdminProblem ? malformed(`to.${error.message}`) : error
  }
}

interface NamedDevice {
  readonly name: Exclude<GivenName, string>
  /** Position in `to.devices`. */
  readonly index: number
  /** A device has the name, whether it meets the other conditions or not. */
  isKnown: boolean
  readonly selected: Device[]
  /** Those with `wasOnlyRejected`. They count only if the name fits no other device. */
  readonly rejected: Device[]
}

/** The registry knows this client ID and user only from rejected connections, such as those of a device with a cloned ID. */
function wasOnlyRejected({ id, user, lastConnectMs, lastRefusal }: Device): boolean {
  return id !== user && lastConnectMs === undefined && lastRefusal !== undefined
}

const maxListed = 5

/** Finds the devices of `to.devices`. The other conditions can choose between devices with the same id. */
class NamedDevices {
  readonly #all: NamedDevice[] = []
  readonly #byId = new Map<string, NamedDevice[]>()

  /** @throws AdminProblem */
  static *of(names: readonly GivenName[]): Steps<NamedDevices> {
    if (names.length === 0) throw malformed('to.devices: the list is empty')
    const devices = new NamedDevices()
    yield* visitInSteps(names, names.length, (given) => devices.#add(typeof given === 'string' ? { id: given } : given))
    return devices
  }

  get ids(): string[] {
    return [...this.#byId.keys()]
  }

  #add(name: NamedDevice['name']): void {
    const named = { name, index: this.#all.length, isKnown: false, selected: [], rejected: [] }
    this.#all.push(named)
    if (!this.#byId.get(name.id)?.push(named)) this.#byId.set(name.id, [named])
  }

  /** @returns whether the device is named and selected */
  offer(device: Device, isSelected: DeviceTest): boolean {
    const fitting = [
      ...this.#fitting(device.id, device),
      ...(device.hasNameOfUser ? this.#fitting(device.user, device) : []),
    ]
    const isTaken = fitting.length > 0 && isSelected(device)
    const isHeld = isTaken && wasOnlyRejected(device)
    for (const named of fitting) {
      named.isKnown = true
      // The nameless clients of one user are all meant by its name.
      const isSameUser = (other: Device): boolean => other.user === device.user && other.tenant === device.tenant
      if (isHeld) named.rejected.push(device)
      else if (isTaken && !named.selected.some(isSameUser)) named.selected.push(device)
    }
    return isTaken && !isHeld
  }

  /** Call it after the scan. Selects the devices that `offer` has held back, for the names that fit no other. */
  rejectedOnly(): Set<Device> {
    const unmatched = this.#all.filter(({ selected }) => selected.length === 0)
    for (const { selected, rejected } of unmatched) for (const device of rejected) selected.push(device)
    return new Set(unmatched.flatMap(({ rejected }) => rejected))
  }

  /** @returns whether the name of its user is named, and means the nameless clients */
  offerGap({ user, namedDevice, device }: ListGap): boolean {
    const fitting = namedDevice === user ? [] : this.#fitting(user, device)
    for (const named of fitting) named.isKnown = true
    return fitting.length > 0
  }

  #fitting(id: string | undefined, device: Device): NamedDevice[] {
    return (id === undefined ? undefined : this.#byId.get(id))?.filter(({ name }) => isOwnedBy(device, name)) ?? []
  }

  /** Call it after the scan. @throws AdminProblem when a name fits no device, or several */
  check(): void {
    const unknown = this.#all.filter(({ isKnown }) => !isKnown)
    if (unknown.length > 0) {
      const listed = listText(unknown, ({ name }) => nameText(name))
      throw new AdminProblem(
        404,
        'no-such-device',
        `to.devices: there is no device ${listed}; if that is a user name, select by user instead`,
      )
    }
    const ambiguous = this.#all.find(({ selected }) => selected.length > 1)
    if (ambiguous) throw ambiguousId(ambiguous.selected, `to.devices.${ambiguous.index}`)
  }
}

const maxTextChars = 200

function shortened(text: string): string {
  return text.length > maxTextChars ? `${text.slice(0, maxTextChars - 1)}…` : text
}

function quoted(text: string): string {
  return JSON.stringify(shortened(text))
}

function nameText({ id, user, tenant }: NamedDevice['name']): string {
  const ofUser = user === undefined ? '' : ` of user ${quoted(user)}`
  return `${quoted(id)}${ofUser}${tenant === undefined ? '' : ` in tenant ${quoted(tenant)}`}`
}

function listText<Item>(items: readonly Item[], textOf: (item: Item) => string): string {
  const listed = items.slice(0, maxListed).map(textOf).join(', ')
  return items.length > maxListed ? `${listed} and ${items.length - maxListed} more` : listed
}

/** The selection for people, such as `group=pumps, firmware=1.2`. @param continued describes `failedIn` and `remainingIn` */
export function selectionText(to: Selection, continued = ''): string {
  const { devices, all: _, failedIn: __, remainingIn: ___, where, ...others } = to
  const parts = [
    continued,
    devices && listText(devices, (given) => (typeof given === 'string' ? given : given.id)),
    ...Object.entries(others).map(([name, value]) => value !== undefined && `${name}=${value}`),
    where,
  ]
  return shortened(parts.filter(Boolean).join(', ') || 'all devices')
}
