import { commandContract, type CommandItem, type DeviceCommand, type RecipientItem } from '../api/commands.ts'
import type { ListPage } from '../api/pages.ts'
import { CommandAdmin, type CommandServices } from '../commands/command-admin.ts'
import type { RuleServices } from '../commands/forbidden-topics.ts'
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
  const sender = new CommandSender({ ...services, admin, scans, waits })
  const devices = new DeviceAdmin(services, scans)
  const audited = ({ id, topic }: CommandItem): object => ({ id, topic })
  return bind(commandContract, {
    send: { handle: (request) => sender.send(request.body, request.sender), audited },
    preview: (request) => sender.preview(request.body, request.sender),
    list: {
      handle: ({ query }) => admin.list(query),
      withoutPayloads: forEachItem(withoutContent),
    },
    show: {
      handle: ({ path }) => admin.showWithOtherIds(admin.find(path.id)),
      withoutPayloads: withoutContent,
    },
    devices: {
      handle: ({ path, query }) => admin.devices(admin.find(path.id), query),
      withoutPayloads: forEachItem(withoutAnswer),
    },
    ofDevice: {
      handle: async ({ path, query: { user, tenant, ...page } }) =>
        admin.ofDevice(await devices.find({ ...path, user, tenant }), page),
      withoutPayloads: forEachItem((item: DeviceCommand) => ({
        ...withoutAnswer(item),
        command: withoutContent(item.command),
      })),
    },
    cancel: { handle: ({ path }) => admin.cancel(path.id), audited },
    pause: { handle: ({ path }) => admin.pause(path.id), audited },
    resume: { handle: ({ path }) => admin.resume(path.id), audited },
  })
}

/** The conditions quote the payload of the command or of its answers. */
function withoutContent({ payload: _, encoding: __, ...command }: CommandItem): CommandItem {
  return { ...command, answerIf: undefined, succeedsIf: undefined, failsIf: undefined }
}

function withoutAnswer({ answer: _, progress: __, ...recipient }: RecipientItem): RecipientItem {
  return recipient
}

function forEachItem<Item>(change: (item: Item) => Item): (page: ListPage<Item>) => ListPage<Item> {
  return (page) => ({ ...page, items: page.items.map(change) })
}
