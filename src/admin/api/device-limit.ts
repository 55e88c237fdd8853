import { z } from 'zod'
import { type AttributeCondition, conditionTexts, equalsCondition, parseCondition } from './attribute-conditions.ts'
import type { Infer } from './route.ts'
import type { Scope } from './scopes.ts'

const maxChars = 1000
const maxConditions = 8
const text = z.string('must be a string').min(1, 'is empty').max(maxChars, `exceeds ${maxChars} characters`)

/** `customer!=globex` and `customer=` would include every new device that has no such attribute yet. */
function isPositive(where: string): boolean {
  const conditions = conditionTexts(where).map(parseCondition)
  if (conditions.length === 0 || conditions.length > maxConditions) return false
  return conditions.every((one) => one?.operator === '=' && one.value !== '')
}

export const deviceLimitFields = {
  where: text
    .refine(isPositive, `must be 1 to ${maxConditions} conditions of the form NAME=VALUE, such as customer=acme`)
    .optional()
    .describe(
      'Only the devices with these attributes, such as `customer=acme,site=north*`. Attributes that devices report are not allowed.',
    ),
  group: text.optional().describe('Only the devices in this group.'),
  tenant: text.optional().describe('Only the devices of this tenant.'),
}

/** The devices to which a token or a login is limited. They meet all conditions. */
export type DeviceLimit = Infer<typeof deviceLimitFields>

/** An entry of `admin.groups`. */
export interface GroupAccess {
  readonly scope: Scope
  readonly limit?: DeviceLimit | undefined
}

export const deviceLimit = z
  .strictObject(deviceLimitFields)
  .refine((limit) => Object.values(limit).some(Boolean), 'requires where, group or tenant')

/** The limit among other fields. Undefined: they have none. */
export function limitIn({ where, group, tenant }: DeviceLimit): DeviceLimit | undefined {
  const given = Object.entries({ where, group, tenant }).filter(([, value]) => value !== undefined)
  return given.length === 0 ? undefined : Object.fromEntries(given)
}

/** For people, such as `group=pumps, customer=acme`. */
export function limitText({ where, group, tenant }: DeviceLimit): string {
  return [tenant && `tenant=${tenant}`, group && `group=${group}`, where].filter(Boolean).join(', ')
}

/** Equal for limits with the same conditions in any order. Empty without a limit. */
export function limitKey(limit: DeviceLimit | undefined): string {
  if (limit === undefined) return ''
  const conditions = conditionTexts(limit.where ?? '').map((one) => JSON.stringify(parseCondition(one)))
  return JSON.stringify([limit.tenant, limit.group, [...new Set(conditions)].sort()])
}

/** The reverse of `limitKey`. */
export function limitOfKey(key: string): DeviceLimit {
  const [tenant, group, texts] = JSON.parse(key) as [string | null, string | null, string[]]
  const conditions = texts.map((one) => JSON.parse(one) as AttributeCondition)
  const where = conditions.map(({ name, value }) => equalsCondition(name, value)).join(',')
  return { tenant: tenant ?? undefined, group: group ?? undefined, where: where || undefined }
}

/** The names of the attributes on which a limit rests. */
export function limitAttributes({ where = '' }: DeviceLimit): string[] {
  return conditionTexts(where).flatMap((one) => parseCondition(one)?.name ?? [])
}

/** Why a limit would let a device choose its owner. Undefined: it does not. @param isReported whether `devices.attributes` has a name */
export function reportedFault(limit: DeviceLimit, isReported: (attribute: string) => boolean): string | undefined {
  const name = limitAttributes(limit).find(isReported)
  if (name === undefined) return undefined
  return `a limit cannot use the attribute ${JSON.stringify(name)}, because devices report it themselves (devices.attributes)`
}
