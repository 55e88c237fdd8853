import { commandContract, type CommandItem, type RecipientItem } from '../api/commands.ts'
import type { ListPage } from '../api/pages.ts'
import { CommandAdmin, type CommandServices } from '../commands/command-admin.ts'
import { CommandSender } from '../commands/sender.ts'
import { DeviceAdmin, type DeviceServices } from '../devices/device-admin.ts'
import type { DeviceScans } from '../devices/scans.ts'
import { bind, type Route } from '../http/route.ts'
import type { RequestWaits } from '../http/waits.ts'

export function commandRoutes(
  services: CommandServices & DeviceServices,
  scans: DeviceScans,
  waits: RequestWaits,
): readonly Route[] {
  const admin = new CommandAdmin(services, scans)
  const sender = new CommandSender({ ...services, admin, scans, waits })
  const devices = new DeviceAdmin(services, scans)
  const audited = ({ id, topic }: CommandItem): object => ({ id, topic })
  return bind(commandContract, {
    send: { handle: (request) => sender.send(request.body, request.sender), audited },
    preview: ({ body }) => sender.preview(body),
    list: ({ query }) => admin.list(query),
    show: {
      handle: ({ path }) => admin.showWithOtherIds(admin.find(path.id)),
      withoutPayloads: ({ payload: _, encoding: __, ...command }: CommandItem) => command,
    },
    devices: {
      handle: ({ path, query }) => admin.devices(admin.find(path.id), query),
      withoutPayloads: withoutAnswers,
    },
    ofDevice: {
      handle: async ({ path, query: { user, tenant, ...page } }) =>
        admin.ofDevice(await devices.find({ ...path, user, tenant }), page),
      withoutPayloads: withoutAnswers,
    },
    cancel: { handle: ({ path }) => admin.cancel(path.id), audited },
  })
}

function withoutAnswers(page: ListPage<RecipientItem>): ListPage<RecipientItem> {
  return { ...page, items: page.items.map(({ answer: _, ...recipient }) => recipient) }
}
