import { type DesiredAcceptance, desiredContract } from '../api/desired.ts'
import type { RequestSender } from '../cluster/across-nodes.ts'
import { DesiredAdmin, type DesiredServices } from '../desired/desired-admin.ts'
import type { DeviceScans } from '../devices/scans.ts'
import { bind, type Route } from '../http/route.ts'

export function desiredRoutes(services: DesiredServices, scans: DeviceScans): readonly Route[] {
  const adminOf = (sender?: RequestSender): DesiredAdmin => new DesiredAdmin(services, scans, sender?.limit)
  return bind(desiredContract, {
    list: ({ query, sender }) => adminOf(sender).list(query),
    settings: () => adminOf().settings(),
    show: ({ path, sender }) => adminOf(sender).show(path.id),
    set: { handle: ({ body, sender }) => adminOf(sender).set(body), audited: ({ id }: DesiredAcceptance) => ({ id }) },
    delete: ({ path, sender }) => adminOf(sender).delete(path.id),
    unset: ({ body, sender }) => adminOf(sender).unset(body),
    resume: () => adminOf().resume(),
    resumeChange: ({ path, sender }) => adminOf(sender).resumeChange(path.id),
  })
}
