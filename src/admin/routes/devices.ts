import { type DeviceLimit, limitAttributes } from '../api/device-limit.ts'
import { type AttributeValues, deviceContract, type DeviceItem, type Revocation } from '../api/devices.ts'
import type { LogInWays } from '../callers/callers.ts'
import { beyondLimit } from '../callers/limit.ts'
import type { RequestSender } from '../cluster/across-nodes.ts'
import { DeviceAdmin, type DeviceServices } from '../devices/device-admin.ts'
import { type RevocationParts, revokeCertificate } from '../devices/revocation.ts'
import type { DeviceScans } from '../devices/scans.ts'
import { conditionsIn } from '../devices/selection.ts'
import { TextPattern } from '../text-pattern.ts'
import { bind, type Route } from '../http/route.ts'

type LimitSources = Pick<LogInWays, 'tokens' | 'people'>

export function deviceRoutes(
  services: DeviceServices & Pick<RevocationParts, 'collections'>,
  scans: DeviceScans,
  access: RevocationParts['access'],
  ways: LimitSources,
): readonly Route[] {
  const devices = new DeviceAdmin(services, scans)
  const parts = { collections: services.collections, devices, scans, access }
  const devicesOf = (sender?: RequestSender): DeviceAdmin => new DeviceAdmin(services, scans.within(sender?.limit))
  return bind(deviceContract, {
    list: ({ query, sender }) => devicesOf(sender).list(query),
    summary: ({ query, sender }) => devicesOf(sender).summary(query),
    show: async ({ path, query, sender }) => shownTo(sender, await devicesOf(sender).show({ ...path, ...query })),
    set: async ({ path, query, body, sender }) => {
      if (sender?.limit) {
        refuseLimitAttributes(sender.limit, body.attributes)
        refuseOtherLimits(sender.limit, body.attributes, ways)
      }
      return shownTo(sender, await devicesOf(sender).set({ ...path, ...query }, body.attributes))
    },
    delete: ({ path, query }) => devices.remove({ ...path, ...query }),
    revoke: {
      handle: ({ path, query, body, call }) => revokeCertificate(parts, { ...path, ...query }, body, call),
      audited: ({ fingerprint }: Revocation) => ({ fingerprint }),
    },
  })
}

/** A value of the user that the device overrides may name its former customer, or that of the user's other devices. */
function shownTo(sender: RequestSender | undefined, device: DeviceItem): DeviceItem {
  if (!sender?.limit || !device.userAttributes) return device
  const inherited = Object.entries(device.userAttributes).filter(([name, value]) => device.attributes[name] === value)
  return { ...device, userAttributes: Object.fromEntries(inherited) }
}

/** Also for an unchanged value, which would replace the one that the device inherits from its user. @throws AdminProblem */
function refuseLimitAttributes(limit: DeviceLimit, values: AttributeValues): void {
  const name = limitAttributes(limit).find((one) => Object.hasOwn(values, one))
  if (name !== undefined) throw beyondLimit(limit, `the attribute ${JSON.stringify(name)} cannot be changed`)
}

/**
 * A device in another customer's limit would get that customer's commands and desired values. One condition is enough, because
 * concurrent requests could meet the others.
 * @throws AdminProblem
 */
function refuseOtherLimits(own: DeviceLimit, values: AttributeValues, { tokens, people }: LimitSources): void {
  const ofTokens = [...tokens.all()].flatMap(([, token]) => (tokens.hasExpired(token) ? [] : token.rights))
  for (const { limit } of [...ofTokens, ...people.groups.values()])
    for (const { name, value } of limit && !isDecidedByOperator(limit, own) ? conditionsIn(limit.where ?? '') : []) {
      const given = Object.hasOwn(values, name) ? values[name] : undefined
      if (given && new TextPattern(value).matches(given))
        throw beyondLimit(own, `the attribute ${JSON.stringify(name)} cannot get a value that another limit selects`)
    }
}

/** Whether `other` is in another tenant, or rests on all that `own` rests on, which its caller cannot change. */
function isDecidedByOperator(other: DeviceLimit, own: DeviceLimit): boolean {
  if (own.tenant !== undefined && own.tenant !== other.tenant) return other.tenant !== undefined
  // A device can be in several groups.
  if (own.group !== undefined && own.group !== other.group) return false
  return new Set(limitAttributes(own)).isSubsetOf(new Set(limitAttributes(other)))
}
