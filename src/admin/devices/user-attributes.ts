import type { AttributeValues } from '../../api/devices.ts'
import type { AttributeChanges } from '../../devices/device.ts'
import { attributeLimits } from '../../devices/states.ts'
import { inSlices, type Steps } from '../../util/steps.ts'
import { refuseStalled } from '../full-disk.ts'
import { malformed, missing } from '../http/problem.ts'
import { attributeChanges, type DeviceServices, untilConfirmed } from './device-admin.ts'

export interface UserAttributes {
  readonly name: string
  readonly values: AttributeValues
}

/** Undefined: there is no such user. */
type UserLookup = (name: string) => { readonly tenant?: string | undefined } | undefined

/**
 * Imports the attributes of users. It changes no user, so it disconnects nobody.
 * @param importUsers is called after the check. A user may be missing before it, and in a dry run
 * @returns the result of `importUsers`, and the users whose attributes differ
 * @throws AdminProblem
 */
export async function importAttributes<Result>(
  services: DeviceServices,
  userOf: UserLookup,
  { attributes, dryRun }: { readonly attributes: readonly UserAttributes[]; readonly dryRun: boolean },
  importUsers: () => Promise<Result>,
): Promise<Result & { changedAttributes: string[] }> {
  const { devices, clock, store } = services
  const planned = await inSlices(differences(services, userOf, attributes), clock)
  const result = { ...(await importUsers()), changedAttributes: planned.map(([name]) => name) }
  if (dryRun || planned.length === 0) return result
  for (const [name] of planned) if (!userOf(name)) throw missing('user', name)
  refuseStalled(store)
  function* write(): Steps<void> {
    for (const [name, changes] of planned) {
      const fault = devices.setUserAttributes(name, userOf(name)?.tenant, changes)
      if (fault !== undefined) throw refusal(name, fault)
      yield
    }
  }
  await inSlices(write(), clock)
  await untilConfirmed(services)
  return result
}

function* differences(
  { devices }: DeviceServices,
  userOf: UserLookup,
  users: readonly UserAttributes[],
): Steps<[name: string, changes: AttributeChanges][]> {
  const found: [string, AttributeChanges][] = []
  for (const { name, values } of users) {
    const old = devices.userAttributes(name, userOf(name)?.tenant)
    const changes = attributeChanges(values)
    const kept = [...new Map([...old, ...changes]).values()].filter((value) => value !== undefined)
    if (kept.length > attributeLimits.count) throw refusal(name, `a user can have at most ${attributeLimits.count}`)
    if ([...changes].some(([key, value]) => old.get(key) !== value)) found.push([name, changes])
    yield
  }
  return found
}

function refusal(user: string, fault: string): Error {
  return malformed(`attributes of the user ${JSON.stringify(user)}: ${fault}`)
}
