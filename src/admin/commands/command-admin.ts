import { setLatest } from '../../clients/access/login/counts.ts'
import type { CommandItem, DeviceCommand, RecipientItem, RecipientFilter } from '../api/commands.ts'
import type { ListPage, PageRequest } from '../api/pages.ts'
import type { Command, Progress, Recipient, RecipientName } from '../../fleet/commands/command.ts'
import type { Commands } from '../../fleet/commands/commands.ts'
import { linksOf } from '../../fleet/commands/older-formats/headers.ts'
import { isRemaining, shownResultOf, statusOf } from '../../fleet/commands/outcomes.ts'
import type { Device, DeviceName } from '../../fleet/devices/device.ts'
import type { Devices } from '../../fleet/devices/devices.ts'
import { deviceKey } from '../../fleet/devices/keys.ts'
import { IdWindows } from '../../base/util/id-windows.ts'
import { inSlices, serial, type Steps, visitInSteps } from '../../base/util/steps.ts'
import type { DeviceScans } from '../devices/scans.ts'
import { refuseStalled, untilStored } from '../full-disk.ts'
import { AdminProblem, missing } from '../http/problem.ts'
import { PageSelection } from '../page-selection.ts'
import { pageSteps, shortKey, showPage, wholePage } from '../pages.ts'
import type { AdminServices } from '../services.ts'
import { withOtherIds } from './doubts.ts'
import { commandItem, commandLink, payloadFields, recipientItem } from './items.ts'
import { commandBy, searchTest } from './names.ts'
import { Retries } from './related.ts'
import { stagesOf } from './stages.ts'
import { holdText, holdWarnings, pauseWarnings } from './warnings.ts'

export interface CommandServices extends Pick<AdminServices, 'clock' | 'store'> {
  readonly commands: Commands
  readonly devices: Devices
}

export type RecipientTest = (name: RecipientName, command: Command) => boolean

interface ListedRecipient {
  readonly name: DeviceName
  readonly progress: Progress
  readonly index: number
}

/** The search for a device with other ids. It is among the last recipients, because the connected ones come first. */
const otherIdsSearch = { recipients: 1000, offline: 20 } as const

/** So many commands keep the order of their recipients between two pages. */
const maxOrderedCommands = 4

/** Shows, pauses and cancels commands. Each node has all of them, so it asks no other node. */
export class CommandAdmin {
  readonly #services: CommandServices
  readonly #scans: DeviceScans
  /** Lists are read one after the other, so that many dashboards delay clients no more than one does. */
  readonly #inTurn = serial()
  /** By the ID of the command, the most recently listed last. */
  readonly #windows = new Map<string, IdWindows<number>>()

  constructor(services: CommandServices, scans: DeviceScans) {
    this.#scans = scans
    this.#services = services
  }

  async list(request: PageRequest & { readonly search?: string | undefined }): Promise<ListPage<CommandItem>> {
    const { commands } = this.#services
    const idOf = ({ id }: Command): string => id
    const order = { value: idOf, id: idOf, descending: true }
    const found = request.search ? commands.latest(commands.size).filter(searchTest(request.search)) : undefined
    const total = found?.length ?? commands.size
    const latest = found ?? commands.latest(request.limit, request.cursor?.[0].toString())
    const page = await this.#read(() => pageSteps(latest, request, order, (command) => command))
    const shown = showPage(page, (command) => commandItem(command, commands))
    return wholePage({ ...shown, total }, request.limit)
  }

  /** @param id or the name @throws AdminProblem */
  find(id: string): Command {
    const command = commandBy(this.#services.commands, id)
    if (command === undefined) throw missing('command', id)
    return command
  }

  show(command: Command): CommandItem {
    return { ...commandItem(command, this.#services.commands), ...payloadFields(command.payload) }
  }

  /** Which earlier commands its devices wait for, and whether its own pause holds back later ones. */
  async orderWarnings(command: Command): Promise<string[]> {
    const { commands, clock } = this.#services
    const held = holdWarnings(await inSlices(commands.holds.ofCommand(command), clock))
    if (!commands.pauseStateOf(command).paused) return held
    return [...held, ...pauseWarnings(command, commands.countsOf(command).statuses.waiting)]
  }

  async #showWithWarnings(command: Command): Promise<CommandItem> {
    const warnings = await this.orderWarnings(command)
    return { ...this.show(command), ...(warnings.length > 0 && { warnings }) }
  }

  /** `show` with the stages and warnings. It also says if the user of an offline recipient has connected with other ids since the command was sent. */
  async showWithOtherIds(command: Command): Promise<CommandItem> {
    const { commands, clock } = this.#services
    const stages = await inSlices(stagesOf(commands, command), clock)
    const related = await inSlices(this.#related(command), clock)
    const shown = { ...(await this.#showWithWarnings(command)), ...related, ...(stages && { stages }) }
    if (shown.reasons.offline === undefined) return shown
    const offline = new Map<string, string>()
    const note = (name: DeviceName, { reason }: Progress): void => {
      if (reason === 'offline' && offline.size < otherIdsSearch.offline) offline.set(deviceKey(name), name.id)
    }
    await inSlices(commands.visit(command, note, command.size - otherIdsSearch.recipients), clock)
    let { incomplete } = shown
    const visit = (device: Device): void => {
      if (offline.has(deviceKey(device)) && device.hasOtherIds) incomplete = withOtherIds(incomplete, device)
    }
    await this.#scans.read({ names: [...offline.values()], visit })
    return { ...shown, incomplete }
  }

  *#related(command: Command): Steps<Pick<CommandItem, 'continues' | 'retries' | 'afterRetries'>> {
    const { commands } = this.#services
    const originals = [...new Set(Object.values(linksOf(command)))].flatMap((id) => (id && commands.get(id)) || [])
    const continues = originals.length > 0 ? { continues: originals.map(commandLink) } : {}
    const retries = yield* Retries.of(commands, command)
    if (retries.commands.length === 0) return continues
    const afterRetries = yield* retries.statuses(commands, command)
    return { ...continues, retries: retries.commands.map(commandLink), afterRetries }
  }

  /** Sorted by the id of the device. */
  devices(
    command: Command,
    request: PageRequest & RecipientFilter,
    isShown?: RecipientTest,
  ): Promise<ListPage<RecipientItem>> {
    return this.#read(() => this.#recipientPage(command, request, isShown))
  }

  /** The open commands first, so that later ones do not hide a command that still waits. */
  ofDevice(device: Device, request: PageRequest, isShown?: RecipientTest): Promise<ListPage<DeviceCommand>> {
    return this.#read(() => this.#devicePage(device, request, isShown))
  }

  /** A finished command stays as it is. @throws AdminProblem */
  async cancel(id: string): Promise<CommandItem> {
    const { commands, store } = this.#services
    const command = this.find(id)
    if (commands.countsOf(command).results.open > 0 || command.stop === 'new') {
      refuseStalled(store)
      commands.cancel(command.id)
    }
    // An earlier request may have cancelled the command, and may still be waiting for the disk.
    await untilStored(this.#services, (done) => commands.whenConfirmed(done))
    return this.show(this.find(command.id))
  }

  /** @throws AdminProblem; with the code `not-confirmed`, the pause is stored and spreads when the nodes are reachable */
  async pause(id: string): Promise<CommandItem> {
    const command = await this.#control(id, 'pause')
    const nodes = await new Promise<string[]>((resolve) =>
      this.#services.commands.admissions.confirmPause(command, resolve),
    )
    if (nodes.length === 0) return this.#showWithWarnings(command)
    const detail = `command ${command.id} is paused on this node, but ${nodes.join(', ')} did not confirm the pause and may still send it; the pause applies there as soon as the nodes reconnect`
    throw new AdminProblem(503, 'not-confirmed', detail)
  }

  /** @throws AdminProblem */
  async resume(id: string): Promise<CommandItem> {
    return this.#showWithWarnings(await this.#control(id, 'resume'))
  }

  async #control(id: string, action: 'pause' | 'resume'): Promise<Command> {
    const { commands, store } = this.#services
    const command = this.find(id)
    refuseStalled(store)
    const refusal = commands[action](command.id)
    if (refusal !== undefined)
      throw new AdminProblem(409, `cannot-${action}`, `cannot ${action} command ${command.id}: ${refusal}`)
    await untilStored(this.#services, (done) => commands.whenConfirmed(done))
    return command
  }

  #read<T>(steps: () => Steps<T>): Promise<T> {
    return this.#inTurn(() => inSlices(steps(), this.#services.clock))
  }

  #recipientItem(command: Command, { name, progress, index }: ListedRecipient): RecipientItem {
    const { commands, devices } = this.#services
    const item = recipientItem(name, progress, commands.answerOf({ command, index }), devices, command)
    const isHeld = item.status === 'waiting' && item.reason === 'earlier-command'
    const earlier = isHeld && commands.holds.ofRecipient({ command, index })
    return earlier ? { ...item, detail: `the device waits for ${holdText(earlier)}` } : item
  }

  *#devicePage(device: Device, request: PageRequest, isShown?: RecipientTest): Steps<ListPage<DeviceCommand>> {
    const { commands } = this.#services
    const { user, tenant, naming } = device
    const key = deviceKey(device)
    // A command from before the first connection of a user is stored under the name of that user.
    const anyClientKey = user !== undefined && naming === 'id' ? deviceKey({ id: user, user, tenant }) : undefined
    const selection = new PageSelection<ListedRecipient & Recipient>({ ...request, descending: true })
    const steps = commands.visitDevice({ key, topicKey: key, anyClientKey }, (name, progress, recipient) => {
      if (isShown?.(name, recipient.command) === false) return
      selection.total++
      selection.offer(Number(progress.result === 'open'), recipient.command.id, { name, progress, ...recipient })
    })
    yield* selection.during(steps)
    const page = showPage(yield* selection.page(), ({ name, progress, command, index }) => ({
      ...this.#recipientItem(command, { name, progress, index }),
      command: commandItem(command, commands),
    }))
    return wholePage(page, request.limit)
  }

  *#recipientPage(
    command: Command,
    request: PageRequest & RecipientFilter,
    isShown?: RecipientTest,
  ): Steps<ListPage<RecipientItem>> {
    const { commands } = this.#services
    const inOrder = isShown ? undefined : yield* this.#selectInOrder(command, request)
    const found = yield* (inOrder ?? (yield* this.#selectByScan(command, request, isShown))).page()
    // Only failed recipients show a retry.
    const hasFailed = found.items.some(({ progress }) => progress.result === 'failed')
    const retries = hasFailed ? yield* Retries.of(commands, command) : undefined
    const page = showPage(found, (recipient) => {
      const retry = retries?.of(recipient.name, recipient.progress)
      const item = this.#recipientItem(command, recipient)
      return retry ? { ...item, retry: { ...commandLink(retry.command), status: retry.status } } : item
    })
    return wholePage(page, request.limit, request.natural)
  }

  /** @returns undefined: the page needs a scan */
  *#selectInOrder(
    command: Command,
    request: PageRequest & RecipientFilter,
  ): Steps<PageSelection<ListedRecipient> | undefined> {
    const recipients = this.#services.commands.recipientsOf(command)
    if (recipients === undefined) return undefined
    const windows = this.#windowsOf(command)
    const selection = new PageSelection<ListedRecipient>(request)
    selection.total = recipients.count((progress) => meets(progress, request))
    const isRead = yield* selection.readInOrder<number>({
      size: recipients.size,
      batch: (order, from) => windows.batch(recipients, order, from),
      offer: (indexes) =>
        visitInSteps(indexes, indexes.length, (index) => {
          const recipient = recipients.at(index)
          if (recipient && meets(recipient.progress, request)) offer(selection, recipient)
        }),
    })
    return isRead ? selection : undefined
  }

  *#selectByScan(
    command: Command,
    request: PageRequest & RecipientFilter,
    isShown?: RecipientTest,
  ): Steps<PageSelection<ListedRecipient>> {
    const selection = new PageSelection<ListedRecipient>(request)
    const steps = this.#services.commands.visit(command, (name, progress, index) => {
      if (isShown?.(name, command) === false || !meets(progress, request)) return
      selection.total++
      offer(selection, { name, progress, index })
    })
    yield* selection.during(steps)
    return selection
  }

  #windowsOf({ id }: Command): IdWindows<number> {
    const windows = this.#windows.get(id) ?? new IdWindows<number>()
    setLatest(this.#windows, id, windows, maxOrderedCommands)
    return windows
  }
}

function meets(progress: Progress, { status, state, result, withoutRemaining }: RecipientFilter): boolean {
  if ((state ?? progress.state) !== progress.state || (result && result !== shownResultOf(progress))) return false
  return (!status || status === statusOf(progress)) && !(withoutRemaining && isRemaining(progress))
}

function offer(selection: PageSelection<ListedRecipient>, recipient: ListedRecipient): void {
  const value = shortKey(recipient.name.id)
  if (selection.mayInclude(value)) selection.offer(value, String(recipient.index), recipient)
}
