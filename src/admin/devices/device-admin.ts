import { definedOnly } from '../../base/util/defined-only.ts'
import type {
  AttributeValues,
  DeviceChoice,
  DeviceFilter,
  DeviceItem,
  DeviceOrder,
  DeviceSummary,
} from '../api/devices.ts'
import type { ListPage, PageRequest } from '../api/pages.ts'
import { isExpiring } from '../../fleet/devices/certificates.ts'
import type { AttributeChanges, Device, DeviceDisconnect, DeviceName } from '../../fleet/devices/device.ts'
import { missingExpiry } from '../../mqtt/session-expiry.ts'
import { timeText } from '../../base/platform/host.ts'
import { inSlices } from '../../base/util/steps.ts'
import { desiredItemOf } from '../desired/items.ts'
import { refuseStalled, untilStored } from '../full-disk.ts'
import { AdminProblem, malformed } from '../http/problem.ts'
import { PageSelection } from '../page-selection.ts'
import { shortKey, showPage, wholePage } from '../pages.ts'
import type { AdminServices } from '../services.ts'
import { DeviceCounts } from './counts.ts'
import { gapTest, GapTexts } from './gaps.ts'
import type { DeviceReader, DeviceScans } from './scans.ts'
import { ambiguousId, type DeviceTest, deviceTest, isOwnedBy, SkippedValues, standingTest } from './selection.ts'

export type DeviceServices = Pick<AdminServices, 'devices' | 'clock' | 'store'>

type Incomplete = Pick<DeviceSummary, 'incomplete'>

type ListRequest = PageRequest & DeviceFilter & { readonly sort: DeviceOrder; readonly descending: boolean }

interface Selected {
  readonly selection: PageSelection<Device>
  readonly incomplete: Incomplete
}

const sortValues: Record<DeviceOrder, (device: Device) => string | number> = {
  id: ({ id }) => shortKey(id),
  lastMessage: ({ lastMessageMs }) => lastMessageMs ?? 0,
  lastConnect: ({ lastConnectMs }) => lastConnectMs ?? 0,
}

/** Lists and changes devices. Each node has the whole list, and asks the others only for the times that they hold back. */
export class DeviceAdmin {
  readonly #services: DeviceServices
  readonly #scans: DeviceScans

  constructor(services: DeviceServices, scans: DeviceScans) {
    this.#services = services
    this.#scans = scans
  }

  async list(request: ListRequest): Promise<ListPage<DeviceItem> & Incomplete> {
    const { clock } = this.#services
    const skipped = new SkippedValues()
    const wallMs = clock.wall()
    const isSelected = deviceTest(request, wallMs, skipped)
    const needsTimes = request.sort !== 'id' || this.#scans.needsTimes(request)
    if (needsTimes) skipped.isUnconfirmed = await this.#scans.fetchTimes('all')
    const { selection, incomplete } =
      (await this.#selectInOrder(request)) ?? (await this.#selectByScan(request, isSelected, skipped))
    const found = await inSlices(selection.page(), clock)
    const show = needsTimes
      ? (device: Device) => itemOf(device, wallMs, skipped.isUnconfirmed)
      : await this.#withTimes(found.items, isSelected)
    const page = showPage(found, show)
    return { ...wholePage(page, request.limit, request.natural), ...incomplete }
  }

  async summary(request: DeviceFilter & { readonly by?: string | undefined }): Promise<DeviceSummary> {
    const { clock } = this.#services
    const skipped = new SkippedValues()
    const isSelected = deviceTest(request, clock.wall(), skipped)
    const counts = new DeviceCounts(request.by)
    if (this.#scans.needsTimes(request)) skipped.isUnconfirmed = await this.#scans.fetchTimes('all')
    const incomplete = await this.#read(request, skipped, {
      visit: (device) => void (isSelected(device) && counts.add(device)),
    })
    return { ...(await inSlices(counts.summary(), clock)), ...incomplete }
  }

  /** @throws AdminProblem unless exactly one device matches */
  async show(choice: DeviceChoice): Promise<DeviceItem> {
    const isUnconfirmed = await this.#scans.fetchTimes([choice.id])
    const { devices, clock } = this.#services
    const device = await this.find(choice)
    const imported = device.user === undefined ? undefined : devices.userAttributes(device.user, device.tenant)
    const item = itemOf(device, clock.wall(), isUnconfirmed)
    return imported?.size ? { ...item, userAttributes: Object.fromEntries(imported) } : item
  }

  /** @returns the device with its new attributes @throws AdminProblem */
  async set(choice: DeviceChoice, attributes: AttributeValues): Promise<DeviceItem> {
    const { devices, store } = this.#services
    const device = await this.find(choice)
    refuseNameless(device, "use an import to set its user's attributes")
    refuseStalled(store)
    const fault = devices.setAttributes(device, attributeChanges(attributes))
    if (fault !== undefined) throw malformed(`attributes: ${fault}`)
    await untilConfirmed(this.#services)
    return this.show({ id: device.id, user: device.user ?? '', tenant: device.tenant ?? '' })
  }

  /** @returns the device as it was @throws AdminProblem */
  async remove(choice: DeviceChoice): Promise<DeviceItem> {
    const { devices, store } = this.#services
    const isUnconfirmed = await this.#scans.fetchTimes([choice.id])
    const device = await this.find(choice)
    if (device.state === 'never-seen')
      throw new AdminProblem(
        409,
        'never-seen',
        `${JSON.stringify(device.id)} is a user that has never connected; remove the user to remove it from the device registry`,
      )
    refuseNameless(device, 'disconnect it instead')
    refuseStalled(store)
    const item = itemOf(device, this.#services.clock.wall(), isUnconfirmed)
    devices.remove(device)
    await untilConfirmed(this.#services)
    return item
  }

  /** @returns undefined: the order or the filter needs a scan */
  async #selectInOrder(request: ListRequest): Promise<Selected | undefined> {
    const { limit: _, cursor, natural: __, descending: ___, sort, ...filter } = request
    const isSelected = sort === 'id' && standingTest(filter)
    if (!isSelected) return undefined
    const selection = new PageSelection<Device>(request)
    const [gaps, concerns] = [new GapTexts(), gapTest(request)]
    // A device is offered twice if its client changes from a generated ID to the name of its user meanwhile.
    const offered = new Set<string>()
    const isRead = await this.#scans.readPage({
      selection,
      isSelected,
      // The first page has checked all connected clients, and since then their messages can change only the counts by state.
      checksAll: cursor === undefined || filter.state !== undefined,
      visit(device) {
        const value = sortValues.id(device)
        if (!selection.mayInclude(value)) return
        const position = positionOf(device)
        if (offered.size < offered.add(position).size) selection.offer(value, position, device)
      },
      visitGap: (gap) => void (concerns(gap) && gaps.add(gap)),
    })
    return isRead ? { selection, incomplete: incompleteOf(gaps.sentences('list')) } : undefined
  }

  async #selectByScan(request: ListRequest, isSelected: DeviceTest, skipped: SkippedValues): Promise<Selected> {
    const valueOf = sortValues[request.sort]
    const selection = new PageSelection<Device>(request)
    const incomplete = await this.#read(request, skipped, {
      visit(device) {
        if (!isSelected(device)) return
        selection.total++
        const value = valueOf(device)
        if (selection.mayInclude(value)) selection.offer(value, positionOf(device), device)
      },
      between: () => (selection.isOverfull ? selection.trim() : undefined),
    })
    return { selection, incomplete }
  }

  /** Reads the devices of a page again with the times that were held back. @returns shows one of them */
  async #withTimes(devices: readonly Device[], isSelected: DeviceTest): Promise<(device: Device) => DeviceItem> {
    const later = new Map<string, Device>()
    let isUnconfirmed = false
    if (this.#scans.holdsTimes && devices.length > 0) {
      const names = devices.map(({ id }) => id)
      isUnconfirmed = await this.#scans.fetchTimes(names)
      await this.#scans.read({ names, visit: (one) => void (isSelected(one) && later.set(positionOf(one), one)) })
    }
    const wallMs = this.#services.clock.wall()
    return (device) => itemOf(later.get(positionOf(device)) ?? device, wallMs, isUnconfirmed)
  }

  async #read(filter: DeviceFilter, skipped: SkippedValues, reader: DeviceReader): Promise<Incomplete> {
    const [gaps, concerns] = [new GapTexts(), gapTest(filter)]
    await this.#scans.read({ ...reader, visitGap: (gap) => void (concerns(gap) && gaps.add(gap)) })
    return incompleteOf([...gaps.sentences('list'), ...skipped.sentences])
  }

  /** @throws AdminProblem unless exactly one device matches */
  async find({ id, ...owner }: DeviceChoice): Promise<Device> {
    const found: Device[] = []
    await this.#scans.read({
      names: [id],
      visit(device) {
        if (device.id === id && isOwnedBy(device, owner)) found.push(device)
      },
    })
    if (found.length === 0) {
      const hint = await this.#hintFor(id)
      throw new AdminProblem(404, 'no-such-device', `there is no device ${JSON.stringify(id)}; ${hint}`)
    }
    if (found.length > 1) throw ambiguousId(found)
    return found[0]!
  }

  /** An imported user is listed under its client id from its first connection on. */
  async #hintFor(name: string): Promise<string> {
    let id: string | undefined
    await this.#scans.read({
      names: [name],
      visit(device) {
        if (device.user === name) id ??= device.id
      },
    })
    return id === undefined
      ? 'godwit events --type refused lists connection attempts by clients that have never authenticated'
      : `the user of that name has the device ${JSON.stringify(id)}, and godwit devices ls --user lists all its devices`
  }
}

function incompleteOf(incomplete: string[]): Incomplete {
  return incomplete.length === 0 ? {} : { incomplete }
}

/** @throws AdminProblem */
function refuseNameless({ id, naming }: Device, remedy: string): void {
  if (naming !== 'connection') return
  const detail = `${JSON.stringify(id)} has a generated or empty client ID, and is listed only while it is connected: ${remedy}`
  throw new AdminProblem(409, 'nameless', detail)
}

/** Waits for the changes of the list. @throws AdminProblem when the disk or the replica cannot store them */
export function untilConfirmed(services: DeviceServices): Promise<void> {
  return untilStored(services, (done) => services.devices.whenConfirmed(done))
}

export function attributeChanges(values: AttributeValues): AttributeChanges {
  return new Map(Object.entries(values).map(([name, value]) => [name, value || undefined]))
}

/** Unique, because names in MQTT contain no U+0000. */
function positionOf({ id, tenant = '', user = '' }: DeviceName): string {
  return shortKey(`${id}\0${tenant}\0${user}`)
}

/** @param isUnconfirmed a node has not answered the request for its times */
function itemOf(device: Device, wallMs: number, isUnconfirmed: boolean): DeviceItem {
  const { id, user, tenant, state, client, node, lastDisconnect, lastRefusal, oldPasswordUntil } = device
  const { gateway, topics, authentication, certificateFingerprint, certificateExpiresMs } = device
  const remedy = lastRefusal?.remedy
  const isExpiryMissing = !device.isConnected && !gateway && lastDisconnect?.reason.endsWith(missingExpiry.detail)
  const unknownUntilMs = device.unknownUntilMs(isUnconfirmed)
  return {
    id,
    ...definedOnly({ user, tenant }),
    ...(device.naming === 'connection' && { nameless: true }),
    groups: [...device.groups],
    state,
    connected: device.isConnected,
    ...(gateway && { gateway: { client: gateway.client, connected: gateway.isConnected, kind: gateway.kind } }),
    ...(topics && { topics: [...topics] }),
    ...definedOnly({ client, node }),
    address: device.remote ?? null,
    firstConnect: timeOf(device.firstConnectMs),
    lastConnect: timeOf(device.lastConnectMs),
    lastMessage: timeOf(device.lastMessageMs),
    ...(unknownUntilMs !== undefined && { unknownUntil: timeText(Math.min(unknownUntilMs, wallMs)) }),
    lastDisconnect: lastDisconnect ? endingOf(lastDisconnect) : null,
    lastRefusal: lastRefusal ? { ...endingOf(lastRefusal), ...(remedy !== undefined && { remedy }) } : null,
    ...(isExpiryMissing && { missingExpiry: { reason: missingExpiry.detail, remedy: missingExpiry.remedy } }),
    ...definedOnly({ authentication, certificateFingerprint, oldPasswordUntil }),
    ...(certificateExpiresMs !== undefined && { certificateExpires: timeText(certificateExpiresMs) }),
    ...(isExpiring(device.expiryNotice, wallMs) && { certificateExpiring: true }),
    attributes: Object.fromEntries(device.attributes),
    ...desiredItemOf(device),
  }
}

function timeOf(wallMs: number | undefined): string | null {
  return wallMs === undefined ? null : timeText(wallMs)
}

function endingOf({ atMs, remote, reason }: DeviceDisconnect): NonNullable<DeviceItem['lastDisconnect']> {
  return { at: timeText(atMs), address: remote, reason }
}
