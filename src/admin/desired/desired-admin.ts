import { timeText } from '../../base/platform/host.ts'
import { compare } from '../../base/util/compare.ts'
import { inSlices, itemsPerStep, type Steps } from '../../base/util/steps.ts'
import { failureLimitOf } from '../../fleet/commands/drafts.ts'
import { noControl } from '../../fleet/commands/rows.ts'
import { isForDevice, type Selection, selectionKey, timeOfChange } from '../../fleet/desired/rows.ts'
import {
  type DesiredCounts,
  type DesiredReason,
  desiredLimits,
  noDesiredCounts,
} from '../../fleet/devices/desired-status.ts'
import { worstOf } from '../../fleet/desired/status.ts'
import type { Change } from '../../fleet/desired/values.ts'
import type { Device } from '../../fleet/devices/device.ts'
import { hasReported, reportedType, valueAs } from '../../fleet/devices/reported-types.ts'
import type {
  DesiredAcceptance,
  DesiredChange,
  DesiredRemoval,
  DesiredRequest,
  DesiredSelection,
} from '../api/desired.ts'
import { type DeviceLimit, limitIn, limitKey, limitText } from '../api/device-limit.ts'
import type { ListPage, PageRequest } from '../api/pages.ts'
import { beyondLimit } from '../callers/limit.ts'
import { ForbiddenTopics, type RuleServices } from '../commands/forbidden-topics.ts'
import { selectDevices, selectionText } from '../commands/selection.ts'
import type { DeviceScans } from '../devices/scans.ts'
import { ambiguousId, conditionsIn } from '../devices/selection.ts'
import { refuseFull, refuseStalled, untilStored } from '../full-disk.ts'
import { AdminProblem, malformed, missing, requireRelease } from '../http/problem.ts'
import { PageSelection } from '../page-selection.ts'
import { showPage, wholePage } from '../pages.ts'
import type { AdminServices } from '../services.ts'
import { checkedValues } from './checked-values.ts'

export type DesiredServices = RuleServices &
  Pick<AdminServices, 'desired' | 'devices' | 'clock' | 'store' | 'releases' | 'memory'>

type Convergence = Pick<DesiredChange, 'counts' | 'reasons'>
type Warnings = Pick<DesiredRemoval, 'warnings'>

/** The part of the memory limit that the values may take. */
const memoryShare = 1 / 16
/** Rounds in which the nodes may still differ because of other changes. */
const confirmRounds = 5

/**
 * Lists and changes desired values. Each node has all of them. A limited caller can change only what was set with the same limit,
 * and also sees the other changes that decide a value of its devices.
 */
export class DesiredAdmin {
  readonly #services: DesiredServices
  readonly #scans: DeviceScans
  readonly #limit: DeviceLimit | undefined

  constructor(services: DesiredServices, scans: DeviceScans, limit?: DeviceLimit) {
    this.#services = services
    this.#scans = scans.within(limit)
    // A limit is a part of the key of a selection, so equal limits must be spelled alike.
    this.#limit = limit && limitIn({ ...limit, where: sortedConditions(limit.where) })
  }

  async list(request: PageRequest): Promise<ListPage<DesiredChange> & { paused: boolean; attributes: string[] }> {
    const { clock } = this.#services
    const selection = new PageSelection<Change>({ ...request, descending: true })
    const deciding = this.#limit && (await this.#decidingChanges())
    const offer = (change: Change): void => {
      if (deciding?.has(change.id) === false && !this.#mayChange(change)) return
      selection.total++
      if (selection.mayInclude(change.id)) selection.offer(change.id, change.id, change)
    }
    await inSlices(selection.during(this.#visit(offer)), clock)
    const found = await inSlices(selection.page(), clock)
    const page = showPage(found, await this.#withCounts(found.items))
    return { ...wholePage(page, request.limit), ...this.settings() }
  }

  settings(): { paused: boolean; attributes: string[] } {
    const { values, messages } = this.#services.desired
    return { paused: values.isPaused, attributes: messages.flatMap(({ attributes }) => attributes) }
  }

  async show(id: string): Promise<DesiredChange> {
    const change = await this.#find(id)
    return (await this.#withCounts([change]))(change)
  }

  /** @throws AdminProblem */
  async set(request: DesiredRequest): Promise<DesiredAcceptance> {
    const { desired, store } = this.#services
    const { values, warnings: ofValues } = checkedValues(desired.messages, request.values)
    const given = { ...selectionOf(request.to), limit: this.#limit }
    checkRequest(request, given, values)
    const { total, drifted, first, warnings: ofDevices } = await this.#select(request.to, values)
    const to = isForDevice(given) ? this.#oneDevice(given, first) : given
    this.#checkRoom(to)
    const warnings = [...ofValues, ...ofDevices]
    const acceptance = {
      selection: selectionText(selectionOf(request.to)),
      values: Object.fromEntries(values),
      total,
      drifted,
    }
    if (request.dryRun) return { ...acceptance, warnings }
    const id = desired.values.nextId()
    const { maxInProgress, answerWithin: answerWithinSeconds } = request
    const failures = request.stopAfterFailures?.toString()
    const stopAfter =
      failures === undefined ? undefined : { amount: parseFloat(failures), isPercent: failures.endsWith('%') }
    if (stopAfter || maxInProgress) {
      const stages = { size: Math.max(1, drifted), stopAfter, maxInProgress, answerWithinSeconds, control: noControl }
      desired.values.writeRollout(id, { to, values: acceptance.values, ...stages, hasEnded: false })
    } else
      store.atomically(() => {
        // Earlier values for this device may have named it differently, such as before its first connection.
        for (const change of isForDevice(to) ? this.#changesFor(to) : [])
          if (selectionKey(change.to) !== selectionKey(to)) this.#remove(change, [...values.keys()])
        desired.values.write(id, to, values)
      })
    return { id, ...acceptance, warnings: [...warnings, ...(await this.#confirmed()).warnings] }
  }

  /** @throws AdminProblem */
  async delete(id: string): Promise<DesiredRemoval> {
    const change = await this.#findToChange(id)
    const { desired, store } = this.#services
    refuseStalled(store)
    const rollout = desired.values.rollouts.get(id)
    if (rollout) desired.values.writeRollout(id, { ...rollout, hasEnded: true })
    else this.#remove(change, [...change.values.keys()])
    return { removed: [removedItem(change)], ...(await this.#confirmed()) }
  }

  /** @throws AdminProblem */
  async unset(request: {
    to: DesiredSelection
    attributes?: readonly string[] | undefined
    dryRun?: boolean | undefined
  }): Promise<DesiredRemoval> {
    const { desired, store } = this.#services
    const to = selectionOf(request.to)
    const changes = this.#changesFor({ ...to, limit: this.#limit })
      .map((change) => ({
        ...change,
        values: new Map([...change.values].filter(([name]) => request.attributes?.includes(name) ?? true)),
      }))
      .filter(({ values }) => values.size > 0)
    const absent = request.attributes?.find((name) => !changes.some(({ values }) => values.has(name)))
    if (changes.length === 0 || absent !== undefined) {
      const what = absent === undefined ? 'no value' : `no value for ${JSON.stringify(absent)}`
      const detail = `${what} was set for exactly ${selectionText(to)}; godwit desired ls lists the selections`
      throw new AdminProblem(404, 'no-such-change', detail)
    }
    const owners = new Set(changes.map(({ to: { user, tenant } }) => JSON.stringify([user, tenant])))
    if (owners.size > 1)
      throw new AdminProblem(
        409,
        'ambiguous',
        `to: several devices with this ID have values; add the user or the tenant, or remove one change by its ID`,
      )
    const removed = changes.map(removedItem)
    if (request.dryRun) return { removed, warnings: [] }
    refuseStalled(store)
    const id = desired.values.nextId()
    store.atomically(() => {
      for (const change of changes)
        desired.values.write(
          id,
          change.to,
          [...change.values.keys()].map((name) => [name, null]),
        )
    })
    return { removed, ...(await this.#confirmed()) }
  }

  async resume(): Promise<Warnings & { wasPaused: boolean }> {
    const { desired, store } = this.#services
    const wasPaused = desired.values.isPaused
    refuseStalled(store)
    if (wasPaused) desired.values.setPaused(false)
    return { wasPaused, ...(await this.#confirmed()) }
  }

  /** @throws AdminProblem */
  async resumeChange(id: string): Promise<Warnings> {
    const { desired, store, clock } = this.#services
    const { rollout } = await this.#findToChange(id)
    if (rollout === undefined)
      throw new AdminProblem(409, 'not-staged', `change ${id} already applies to all its devices`)
    refuseFull(store)
    await inSlices(desired.rollouts.resume(id, rollout), clock)
    return this.#confirmed()
  }

  async #select(to: DesiredSelection, values: ReadonlyMap<string, string>) {
    const { desired, clock } = this.#services
    const forbidden = desired.messages
      .filter(({ attributes }) => attributes.some((name) => values.has(name)))
      .map(({ topic }) => new ForbiddenTopics(this.#services, topic, 'the values'))
    const first: Device[] = []
    const names = [...values.keys()]
    const typed = [...values].filter(([name]) =>
      desired.messages.some(({ source, attributes }) => source === undefined && attributes.includes(name)),
    )
    const mistyped = new Set<string>()
    let [total, drifted] = [0, 0]
    const visit = (device: Device): void => {
      if (total++ < 10) first.push(device)
      const differs = values.entries().some(([name, value]) => !hasReported(device, name, value))
      if (differs || desired.isUnconfirmed(device, names)) drifted++
      for (const [name, value] of differs ? typed : []) {
        const type = reportedType(device, name)
        if (type && valueAs(type, value) === undefined)
          mistyped.add(
            `Devices that report ${name} as a ${type} will not get ${JSON.stringify(value)}, which is not one.`,
          )
      }
      for (const topics of forbidden) topics.check(device)
    }
    const parts = { clock, scans: this.#scans }
    // A lookup by name saves the scan of all devices.
    const named = isForDevice(selectionOf(to)) ? { ...to, devices: [to.id!] } : to
    const doubts = await selectDevices(parts, named, visit).catch((error: unknown) => {
      if (error instanceof AdminProblem && (error.status === 404 || error.status === 409)) return { incomplete: [] }
      throw error
    })
    const none = total === 0 ? ['No device matches yet. The values apply when one does.'] : []
    return {
      total,
      drifted,
      first,
      warnings: [...none, ...mistyped, ...doubts.incomplete, ...forbidden.flatMap((one) => one.warnings)],
    }
  }

  /** Names the owner of the device too, so that another user does not get its values by taking its ID. */
  #oneDevice(to: Selection, found: readonly Device[]): Selection {
    if (found.length > 1) throw ambiguousId(found, 'to.id')
    // Otherwise a limited caller could fill the memory with values for devices that do not exist.
    if (found[0] === undefined && this.#limit) throw missing('device', to.id!)
    if (found[0] === undefined) return to
    const { user = '', tenant = '', mayHaveAnyId } = found[0]
    const account = user && this.#services.devices.accountOf(user)
    return { ...to, user, tenant, isAnyClient: mayHaveAnyId || undefined, account: account || undefined }
  }

  #checkRoom(to: Selection): void {
    const { desired, store, releases, memory } = this.#services
    requireRelease(releases, 'desired values')
    refuseFull(store)
    if (this.#changesFor(to).length > 0 && desired.values.rules.length < 2 * desiredLimits.selections) return
    if (!isForDevice(to) && desired.values.rules.length >= desiredLimits.selections)
      throw full(
        `to: at most ${desiredLimits.selections} changes can be for selections; remove some with godwit desired rm`,
      )
    const ofLimit = this.#limit && !isForDevice(to) ? desired.values.rules.filter((rule) => this.#mayChange(rule)) : []
    if (ofLimit.length >= desiredLimits.selectionsOfLimit)
      throw full(
        `to: at most ${desiredLimits.selectionsOfLimit} changes with one device limit can be for selections; remove some`,
      )
    if (desired.values.bytes > memory.limitBytes * memoryShare)
      throw full(
        'the desired values have used up their memory: raise memory.limitBytes, or set values for selections instead of single devices',
      )
  }

  /** The changes that were made for this selection. For one device, the user and the tenant are optional. */
  #changesFor(to: Selection): Change[] {
    const { values } = this.#services.desired
    if (!isForDevice(to)) return values.rules.filter((rule) => selectionKey(rule.to) === selectionKey(to))
    const fits = (own: string | undefined, given: string | undefined): boolean =>
      own === undefined || given === undefined || own === given
    return values
      .ownChanges(to.id!)
      .filter((change) => this.#mayChange(change))
      .filter(({ to: own }) => fits(own.user, to.user) && fits(own.tenant, to.tenant))
  }

  #mayChange({ to }: Change): boolean {
    return this.#limit === undefined || limitKey(to.limit) === limitKey(this.#limit)
  }

  /** The IDs of the changes that decide a value of a device within the limit. */
  async #decidingChanges(): Promise<Set<string>> {
    const ids = new Set<string>()
    await this.#scans.read({
      visit({ desired }) {
        for (const { change } of desired?.values ?? []) ids.add(change)
      },
    })
    return ids
  }

  async #findToChange(id: string): Promise<Change> {
    const change = await this.#find(id)
    if (this.#mayChange(change)) return change
    throw beyondLimit(this.#limit!, 'a change that someone else has made cannot be removed or resumed')
  }

  #remove({ id, to, values }: Change, names: readonly string[]): void {
    const removals = names.filter((name) => values.has(name)).map((name) => [name, null] as const)
    this.#services.desired.values.write(id, to, removals)
  }

  /** Waits until the change is durable, in a cluster on a majority. */
  async #confirmed(): Promise<Warnings> {
    const { desired } = this.#services
    const paused = desired.values.isPaused
      ? ['Sending is paused after a restore. Run godwit desired resume when all values are right.']
      : []
    for (let round = 0; round < confirmRounds; round++) {
      let version: number | undefined
      await untilStored(this.#services, (done) =>
        desired.whenStored(() =>
          desired.agreement.confirm((confirmed) => {
            version = confirmed
            done()
          }),
        ),
      )
      if (version !== undefined) return { warnings: paused }
      if (!desired.agreement.hasMajority) break
    }
    return {
      warnings: [
        ...paused,
        'The change is stored on this node, but a majority of the cluster has not confirmed it. It takes effect when they have.',
      ],
    }
  }

  async #find(id: string): Promise<Change> {
    const { desired, clock } = this.#services
    let found: Change | undefined = desired.values.rules.find((rule) => rule.id === id)
    if (found === undefined)
      await inSlices(
        this.#visit((change) => void (change.id === id && (found = change))),
        clock,
      )
    if (found && (this.#mayChange(found) || (await this.#decidingChanges()).has(id))) return found
    throw new AdminProblem(
      404,
      'no-such-change',
      `there is no change ${JSON.stringify(id)}; it may have been removed or replaced`,
    )
  }

  *#visit(visitor: (change: Change) => void): Steps<void> {
    let visited = 0
    for (const change of this.#services.desired.values.changes()) {
      if (change) visitor(change)
      if (++visited % itemsPerStep === 0) yield
    }
  }

  /** Counts the devices of some changes in one scan. @returns shows one of the changes */
  async #withCounts(changes: readonly Change[]): Promise<(change: Change) => DesiredChange> {
    const tallies = new Map<string, { counts: DesiredCounts; reasons: Partial<Record<DesiredReason, number>> }>(
      changes.map(({ id }) => [id, { counts: noDesiredCounts(), reasons: {} }]),
    )
    const visit = ({ desired }: Device): void => {
      for (const [id, values] of Map.groupBy(desired?.values ?? [], ({ change }) => change)) {
        const [tally, { state, reason }] = [tallies.get(id), worstOf(values)!]
        if (tally === undefined) continue
        tally.counts.total++
        tally.counts[state]++
        if (reason) tally.reasons[reason] = (tally.reasons[reason] ?? 0) + 1
      }
    }
    const names = changes.every(({ to }) => isForDevice(to)) ? changes.map(({ to }) => to.id!) : undefined
    if (changes.length > 0) await this.#scans.read({ names, visit })
    return (change) => this.#itemOf(change, tallies.get(change.id)!)
  }

  #itemOf(change: Change, convergence: Convergence): DesiredChange {
    const {
      to: { isAnyClient: _, account: __, limit: ___, ...to },
      rollout,
    } = change
    const created = timeText(timeOfChange(change.id))
    if (!this.#mayChange(change)) {
      // Only the name of one device says nothing about others.
      const forDevice = isForDevice(to)
      const selection = forDevice ? selectionText({ id: to.id }) : 'selected by someone else'
      const shown = { ...removedItem(change), selection, to: forDevice ? to : {} }
      return { ...shown, created, forDevice, readOnly: true, ...convergence }
    }
    const { reached, inProgress, failed } = this.#services.desired.rollouts.countsOf(change.id)
    const stages = rollout && {
      state: rollout.control.isPaused ? ('stopped' as const) : ('running' as const),
      failureLimit: failureLimitOf(rollout),
      reached,
      inProgress,
      succeeded: reached - inProgress - failed,
      failed,
    }
    return {
      ...removedItem(change),
      created,
      to,
      forDevice: isForDevice(to),
      ...(stages && { stages }),
      ...convergence,
    }
  }
}

function full(why: string): AdminProblem {
  return new AdminProblem(409, 'full', why)
}

function removedItem({ id, to, values }: Change): DesiredRemoval['removed'][number] {
  const { user, tenant, group, where } = to
  // The owner of one device was added by the broker, and mostly says nothing new.
  const owner = isForDevice(to)
    ? { user: user === to.id ? undefined : user || undefined, tenant: tenant || undefined }
    : { user, tenant }
  const within = to.limit ? ` (limited to ${limitText(to.limit)})` : ''
  return {
    id,
    selection: selectionText({ id: to.id, ...owner, group, where }) + within,
    values: Object.fromEntries(values),
  }
}

/** The order and the spacing of the conditions do not matter. @throws AdminProblem */
function sortedConditions(where = ''): string | undefined {
  const conditions = conditionsIn(where).map(({ name, operator, value }) =>
    (name + operator + value).replace(/[\\,]/g, '\\$&'),
  )
  return [...new Set(conditions)].sort(compare).join(',') || undefined
}

/** @throws AdminProblem */
function selectionOf({ id, user, group, tenant, where, all }: DesiredSelection): Selection {
  const to = { id, user, group, tenant, where: sortedConditions(where) }
  if (!all && Object.values(to).every((value) => value === undefined))
    throw malformed('to: a condition is required; specify an ID or a group, or set all to true')
  if (id === '') throw malformed('to.id: is empty')
  return to
}

function checkRequest(request: DesiredRequest, to: Selection, values: ReadonlyMap<string, string>): void {
  const isStaged = request.stopAfterFailures !== undefined || request.maxInProgress !== undefined
  if (isForDevice(to) && isStaged) throw malformed('to.id: a change for one device has no stages')
  if (request.answerWithin !== undefined && !isStaged)
    throw malformed('answerWithin: it applies only to stages, so also specify stopAfterFailures or maxInProgress')
  const own = conditionsIn(to.where ?? '').find(({ name }) => values.has(name))
  if (own)
    throw malformed(
      `to.where: a device would leave the selection when it reports the new ${own.name}; remove that condition`,
    )
}
