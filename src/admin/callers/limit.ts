import { optional, object, string } from '../../coordination/port/wire/shapes.ts'
import { type DeviceLimit, limitText } from '../api/device-limit.ts'
import { AdminProblem } from '../http/problem.ts'

/** For a limit in a shared table. */
export const limitShape = object<DeviceLimit>({
  where: optional(string),
  group: optional(string),
  tenant: optional(string),
})

/** @param consequence such as `this request is not available` */
export function beyondLimit(limit: DeviceLimit, consequence: string): AdminProblem {
  return new AdminProblem(
    403,
    'limited',
    `access is limited to the devices with ${limitText(limit)}, so ${consequence}`,
  )
}
