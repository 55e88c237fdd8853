import type { AttributeValues, DeviceChoice, DeviceItem, DeviceSummary, Revocation } from '../api/devices.ts'
import { api, type ApiCall, type InputOf } from '../api/index.ts'
import type { ListPage } from '../api/pages.ts'
import { unlessMissing } from '../http/requests.ts'

/** Needed only if several devices have the id. An empty text stands for no user, or no tenant. */
type DeviceOwner = Omit<DeviceChoice, 'id'>

export interface DeviceMethods {
  list(options?: Omit<InputOf<typeof api.devices.list>, 'node'>): Promise<ListPage<DeviceItem>>
  /** The number of devices in each state. */
  summary(options?: Omit<InputOf<typeof api.devices.summary>, 'node'>): Promise<DeviceSummary>
  /** Undefined: there is none. */
  show(id: string, owner?: DeviceOwner): Promise<DeviceItem | undefined>
  /** Sets attributes, and leaves the others as they are. Null removes one. */
  set(id: string, attributes: AttributeValues, owner?: DeviceOwner): Promise<DeviceItem>
  /** Forgets a device until it connects again. Its session and user stay. */
  delete(id: string, owner?: DeviceOwner): Promise<DeviceItem>
  /** Permanently bans the certificate that a device last used. Rejects if none is recorded, or a node has not confirmed the ban. */
  revoke(id: string, options?: Omit<InputOf<typeof api.devices.revoke>, 'id' | 'node'>): Promise<Revocation>
}

export function deviceMethods(call: ApiCall): DeviceMethods {
  return {
    list: (options = {}) => call(api.devices.list, options),
    summary: (options = {}) => call(api.devices.summary, options),
    show: (id, owner) => unlessMissing(call(api.devices.show, { ...owner, id })),
    set: (id, attributes, owner) => call(api.devices.set, { ...owner, id, attributes }),
    delete: (id, owner) => call(api.devices.delete, { ...owner, id }),
    revoke: (id, options) => call(api.devices.revoke, { ...options, id }),
  }
}
