import { commandContract, type CommandItem, type DeviceCommand } from '../api/commands.ts'
import type { ListPage } from '../api/pages.ts'
import type { RequestSender } from '../cluster/across-nodes.ts'
import { CommandAdmin, type CommandServices } from '../commands/command-admin.ts'
import type { RuleServices } from '../commands/forbidden-topics.ts'
import { withoutAnswer } from '../commands/items.ts'
import { LimitedCommands } from '../commands/limited-commands.ts'
import { CommandSender } from '../commands/sender.ts'
import { DeviceAdmin, type DeviceServices } from '../devices/device-admin.ts'
import type { DeviceScans } from '../devices/scans.ts'
import { bind, type Route } from '../http/route.ts'
import type { RequestWaits } from '../http/waits.ts'

export function commandRoutes(
  services: CommandServices & DeviceServices & RuleServices,
  scans: DeviceScans,
  waits: RequestWaits,
): readonly Route[] {
  const admin = new CommandAdmin(services, scans)
  const sending = new CommandSender({ ...services, admin, scans, waits })
  const limited = (caller: RequestSender | undefined): LimitedCommands | undefined =>
    caller?.limit && new LimitedCommands(services, admin, scans, caller.limit)
  const ownId = async (id: string, caller: RequestSender | undefined): Promise<string> =>
    (await limited(caller)?.ownId(id)) ?? id
  const audited = ({ id, topic }: CommandItem): object => ({ id, topic })
  return bind(commandContract, {
    send: { handle: (request) => sending.send(request.body, request.sender), audited },
    preview: (request) => sending.preview(request.body, request.sender),
    list: {
      handle: ({ query, sender }) => (limited(sender) ?? admin).list(query),
      withoutPayloads: forEachItem(withoutContent),
    },
    show: {
      handle: ({ path, sender }) => limited(sender)?.show(path.id) ?? admin.showWithOtherIds(admin.find(path.id)),
      withoutPayloads: withoutContent,
    },
    devices: {
      handle: ({ path, query, sender }) =>
        limited(sender)?.devices(path.id, query) ?? admin.devices(admin.find(path.id), query),
      withoutPayloads: forEachItem(withoutAnswer),
    },
    ofDevice: {
      handle: async ({ path, query: { user, tenant, ...page }, sender }) => {
        const devices = new DeviceAdmin(services, scans.within(sender?.limit))
        return (limited(sender) ?? admin).ofDevice(await devices.find({ ...path, user, tenant }), page)
      },
      withoutPayloads: forEachItem((item: DeviceCommand) => ({
        ...withoutAnswer(item),
        command: withoutContent(item.command),
      })),
    },
    cancel: { handle: async ({ path, sender }) => admin.cancel(await ownId(path.id, sender)), audited },
    pause: { handle: async ({ path, sender }) => admin.pause(await ownId(path.id, sender)), audited },
    resume: { handle: async ({ path, sender }) => admin.resume(await ownId(path.id, sender)), audited },
  })
}

/** The conditions quote the payload of the command or of its answers. */
function withoutContent({ payload: _, encoding: __, ...command }: CommandItem): CommandItem {
  return { ...command, answerIf: undefined, succeedsIf: undefined, failsIf: undefined }
}

function forEachItem<Item>(change: (item: Item) => Item): (page: ListPage<Item>) => ListPage<Item> {
  return (page) => ({ ...page, items: page.items.map(change) })
}
