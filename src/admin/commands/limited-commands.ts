import type { Command, CommandCounts } from '../../fleet/commands/command.ts'
import { countProgress, emptyCounts } from '../../fleet/commands/stored-command.ts'
import type { Device } from '../../fleet/devices/device.ts'
import { deviceKey, userDeviceKey } from '../../fleet/devices/keys.ts'
import { inSlices, type Steps } from '../../base/util/steps.ts'
import type { CommandItem, CommandLink, DeviceCommand, RecipientFilter, RecipientItem } from '../api/commands.ts'
import { type DeviceLimit, limitKey, limitOfKey } from '../api/device-limit.ts'
import type { ListPage, PageRequest } from '../api/pages.ts'
import { beyondLimit } from '../callers/limit.ts'
import type { DeviceScans } from '../devices/scans.ts'
import { type DeviceTest, limitTest } from '../devices/selection.ts'
import { missing } from '../http/problem.ts'
import { pageSteps, showPage, wholePage } from '../pages.ts'
import { pick } from '../pick.ts'
import type { CommandAdmin, CommandServices, RecipientTest } from './command-admin.ts'
import { commandItem, withoutAnswer } from './items.ts'
import { commandBy, searchTest } from './names.ts'

/** For up to so many recipients, looking them up is faster than a scan of all devices. */
const maxLookedUp = 1000
const hiddenSelection = 'selected by another sender'

/**
 * The commands as a limited caller sees them. Its own commands, which were sent with the same limit, are complete. Another command
 * exists only if it has a recipient within the limit, shows only those recipients, and cannot be changed. Its payload and
 * answers are hidden, because nothing records whose device a recipient was when the command was sent.
 */
export class LimitedCommands {
  readonly #services: CommandServices
  readonly #admin: CommandAdmin
  readonly #scans: DeviceScans
  readonly #limit: DeviceLimit
  readonly #owner: string
  /** By `Command.owner`. */
  readonly #sendersLimits = new Map<string, DeviceTest>()

  constructor(services: CommandServices, admin: CommandAdmin, scans: DeviceScans, limit: DeviceLimit) {
    this.#services = services
    this.#admin = admin
    this.#scans = scans.within(limit)
    this.#limit = limit
    this.#owner = limitKey(limit)
  }

  async list(request: PageRequest & { readonly search?: string | undefined }): Promise<ListPage<CommandItem>> {
    const { commands, clock } = this.#services
    const matches = searchTest(request.search ?? '')
    const found = commands
      .latest(commands.size)
      .filter((one) => matches(this.#isOwn(one) ? one : { ...one, selection: '' }))
    const items = await this.#itemsOf(found)
    const idOf = ({ id }: CommandItem): string => id
    const order = { value: idOf, id: idOf, descending: true }
    const page = await inSlices(
      pageSteps(items.values(), request, order, (item) => item),
      clock,
    )
    return wholePage(
      showPage(page, (item) => item),
      request.limit,
    )
  }

  /** @throws AdminProblem */
  async show(id: string): Promise<CommandItem> {
    const { command, item } = await this.#find(id)
    if (!this.#isOwn(command)) return item
    const shown = await this.#admin.showWithOtherIds(command)
    if (shown.retries === undefined) return shown
    // Another sender can link it to commands for other devices.
    const visible = await this.#itemsOf(this.#commandsOf(shown.retries))
    return { ...shown, retries: shown.retries.filter((retry) => visible.has(retry.id)) }
  }

  /** @throws AdminProblem */
  async devices(id: string, request: PageRequest & RecipientFilter): Promise<ListPage<RecipientItem>> {
    const { command } = await this.#find(id)
    if (this.#isOwn(command)) return this.#admin.devices(command, request)
    const page = await this.#admin.devices(command, request, await this.#testFor([command]))
    return { ...page, items: page.items.map(withoutAnswer) }
  }

  /** @param device is within the limit */
  async ofDevice(device: Device, request: PageRequest): Promise<ListPage<DeviceCommand>> {
    const page = await this.#admin.ofDevice(device, request, (_, command) => this.#isKeptBySender(device, command))
    const shown = await this.#itemsOf(this.#commandsOf(page.items.map(({ command }) => command)))
    const items = page.items.flatMap((item) => {
      const command = shown.get(item.command.id)
      return command ? [{ ...(command.readOnly ? withoutAnswer(item) : item), command }] : []
    })
    return { ...page, items }
  }

  /** The ID of a command that the caller may change. @throws AdminProblem */
  async ownId(id: string): Promise<string> {
    const { command } = await this.#find(id)
    if (this.#isOwn(command)) return command.id
    throw beyondLimit(this.#limit, 'the command of another sender cannot be changed')
  }

  #commandsOf(links: readonly CommandLink[]): Command[] {
    return links.flatMap(({ id }) => this.#services.commands.get(id) ?? [])
  }

  #isOwn({ owner }: Command): boolean {
    return owner === this.#owner
  }

  /** A device that has passed from one customer to another must not show the commands of the former one. */
  #isKeptBySender(device: Device, { owner }: Command): boolean {
    return (
      owner === undefined || this.#sendersLimits.getOrInsertComputed(owner, (key) => limitTest(limitOfKey(key)))(device)
    )
  }

  async #find(id: string): Promise<{ command: Command; item: CommandItem }> {
    const command = commandBy(this.#services.commands, id, '', this.#owner)
    const item = command && (await this.#itemsOf([command])).get(command.id)
    if (command === undefined || item === undefined) throw missing('command', id)
    return { command, item }
  }

  /** By ID, without the commands that the caller cannot see. */
  async #itemsOf(commands: readonly Command[]): Promise<Map<string, CommandItem>> {
    const isWithin = await this.#testFor(commands.filter((one) => !this.#isOwn(one)))
    return inSlices(this.#showAll(commands, isWithin), this.#services.clock)
  }

  *#showAll(all: readonly Command[], isWithin: RecipientTest): Steps<Map<string, CommandItem>> {
    const { commands } = this.#services
    const items = new Map<string, CommandItem>()
    for (const command of all) {
      if (this.#isOwn(command)) items.set(command.id, commandItem(command, commands))
      else {
        const counts = emptyCounts()
        yield* commands.visit(
          command,
          (name, progress) => void (isWithin(name, command) && countProgress(counts, progress, 1)),
        )
        if (totalOf(counts) > 0) items.set(command.id, partOf(commandItem(command, commands), counts))
      }
      yield
    }
    return items
  }

  /** Whether a recipient of these commands is within the limit now, and within that of their sender. */
  async #testFor(commands: readonly Command[]): Promise<RecipientTest> {
    const size = commands.reduce((sum, command) => sum + command.size, 0)
    if (size === 0) return () => false
    const names = size <= maxLookedUp ? await inSlices(this.#namesIn(commands), this.#services.clock) : undefined
    const [devices, users] = [new Map<string, Device>(), new Map<string, Device>()]
    await this.#scans.read({
      names,
      visit(device) {
        devices.set(deviceKey(device), device)
        // A command from before the first connection of a user is stored under the name of that user.
        if (device.naming === 'id') users.set(userDeviceKey(device), device)
      },
    })
    return (name, command) => {
      const device = devices.get(deviceKey(name)) ?? (name.isAnyClient ? users.get(deviceKey(name)) : undefined)
      return device !== undefined && this.#isKeptBySender(device, command)
    }
  }

  *#namesIn(commands: readonly Command[]): Steps<string[]> {
    const names = new Set<string>()
    for (const command of commands) yield* this.#services.commands.visit(command, ({ id }) => void names.add(id))
    return [...names]
  }
}

function totalOf({ results }: CommandCounts): number {
  return Object.values(results).reduce((sum, count) => sum + count)
}

/** Lists the fields that say nothing about other recipients, so that a new field is hidden by default. */
function partOf(whole: CommandItem, counts: CommandCounts): CommandItem {
  return {
    ...pick(whole, ['id', 'name', 'topic', 'answer', 'answerTopic', 'answerWithin']),
    ...pick(whole, ['paused', 'created', 'expires', 'cancelled']),
    selection: hiddenSelection,
    incomplete: [],
    isMissingDevices: false,
    resumable: false,
    readOnly: true,
    finished: counts.results.open === 0,
    total: totalOf(counts),
    ...counts,
  }
}
