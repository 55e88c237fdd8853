import { type DesiredAcceptance, desiredContract } from '../api/desired.ts'
import { DesiredAdmin, type DesiredServices } from '../desired/desired-admin.ts'
import type { DeviceScans } from '../devices/scans.ts'
import { bind, type Route } from '../http/route.ts'

export function desiredRoutes(services: DesiredServices, scans: DeviceScans): readonly Route[] {
  const admin = new DesiredAdmin(services, scans)
  return bind(desiredContract, {
    list: ({ query }) => admin.list(query),
    settings: () => admin.settings(),
    show: ({ path }) => admin.show(path.id),
    set: { handle: ({ body }) => admin.set(body), audited: ({ id }: DesiredAcceptance) => ({ id }) },
    delete: ({ path }) => admin.delete(path.id),
    unset: ({ body }) => admin.unset(body),
    resume: () => admin.resume(),
    resumeChange: ({ path }) => admin.resumeChange(path.id),
  })
}
