import { deviceContract, type Revocation } from '../api/devices.ts'
import { DeviceAdmin, type DeviceServices } from '../devices/device-admin.ts'
import { type RevocationParts, revokeCertificate } from '../devices/revocation.ts'
import type { DeviceScans } from '../devices/scans.ts'
import { bind, type Route } from '../http/route.ts'

export function deviceRoutes(
  services: DeviceServices & Pick<RevocationParts, 'collections'>,
  scans: DeviceScans,
  access: RevocationParts['access'],
): readonly Route[] {
  const devices = new DeviceAdmin(services, scans)
  const parts = { collections: services.collections, devices, scans, access }
  return bind(deviceContract, {
    list: ({ query }) => devices.list(query),
    summary: ({ query }) => devices.summary(query),
    show: ({ path, query }) => devices.show({ ...path, ...query }),
    set: ({ path, query, body }) => devices.set({ ...path, ...query }, body.attributes),
    delete: ({ path, query }) => devices.remove({ ...path, ...query }),
    revoke: {
      handle: ({ path, query, body, call }) => revokeCertificate(parts, { ...path, ...query }, body, call),
      audited: ({ fingerprint }: Revocation) => ({ fingerprint }),
    },
  })
}
