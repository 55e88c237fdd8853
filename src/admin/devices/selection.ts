import { ambiguityOf, type AttributeCondition, conditionTexts, parseCondition } from '../api/attribute-conditions.ts'
import type { DeviceLimit } from '../api/device-limit.ts'
import type { DeviceChoice, DeviceFilter } from '../api/devices.ts'
import { isExpiring } from '../../fleet/devices/certificates.ts'
import type { Device, DeviceDescription, Standing } from '../../fleet/devices/device.ts'
import { cutText } from '../../base/message/own-text.ts'
import { AdminProblem, malformed } from '../http/problem.ts'
import { TextPattern } from '../text-pattern.ts'
import { comparisonTest, isComparison } from './comparison.ts'

export type DeviceTest = (device: Device) => boolean
type DescriptionTest = (device: DeviceDescription) => boolean
type AffiliationTest = (device: Pick<DeviceDescription, 'tenant' | 'groups'>) => boolean
type Description = Pick<DeviceFilter, 'id' | 'user' | 'group' | 'tenant' | 'where'>

const maxQuotedChars = 40

/** Remembers one value that a comparison could not read, and whether the time of a last message was not known. */
export class SkippedValues {
  /** A node has not answered the request for its times. */
  isUnconfirmed = false
  hasUnknownTime = false
  #example: string | undefined

  add(name: string, value: string): void {
    this.#example ??= JSON.stringify(cutText(`${name}=${value}`, maxQuotedChars))
  }

  get sentences(): string[] {
    const ofTimes = this.hasUnknownTime
      ? ['Devices that may have sent a later message are skipped, because a node has stopped or is not responding.']
      : []
    if (this.#example === undefined) return ofTimes
    return [
      ...ofTimes,
      `Devices with values such as ${this.#example} are skipped, because the comparison cannot interpret the comma. ` +
        'Write these values with a decimal point, and without units or thousands separators.',
    ]
  }
}

/**
 * Whether a device meets all conditions of a filter. The test runs for all devices, so only comparisons and `search` allocate.
 * @param wallMs the present Unix time
 * @throws AdminProblem when `where` is invalid
 */
export function deviceTest(filter: DeviceFilter, wallMs: number, skipped?: SkippedValues): DeviceTest {
  const { state, connected, id, user, group, tenant, silentSeconds, reportedSeconds, oldPassword, where = '' } = filter
  const { authentication, certificateExpiring, certificateExpiresSeconds, search, drifted, desired, change } = filter
  const tests: DeviceTest[] = []
  if (state !== undefined) tests.push((device) => device.state === state)
  if (connected !== undefined) tests.push((device) => device.isConnected === connected)
  tests.push(...descriptionTests({ id, user, group, tenant }))
  if (authentication !== undefined) tests.push((device) => device.authentication === authentication)
  if (oldPassword !== undefined) tests.push((device) => (device.oldPasswordUntil !== undefined) === oldPassword)
  if (certificateExpiring !== undefined)
    tests.push((device) => isExpiring(device.expiryNotice, wallMs) === certificateExpiring)
  if (certificateExpiresSeconds !== undefined)
    tests.push((device) => (device.certificateExpiresMs ?? Infinity) <= wallMs + certificateExpiresSeconds * 1000)
  if (search !== undefined) tests.push(searchTest(search))
  if (drifted !== undefined) tests.push((device) => ((device.desired?.state ?? 'in-sync') !== 'in-sync') === drifted)
  if (desired !== undefined) tests.push((device) => device.desired?.state === desired)
  if (change !== undefined) tests.push((device) => device.desired?.values.some((one) => one.change === change) === true)
  tests.push(...descriptionTests({ where }, skipped))
  // These come last, so that only a device that meets the other conditions counts as skipped.
  if (silentSeconds !== undefined) {
    const sinceMs = wallMs - silentSeconds * 1000
    tests.push(
      (device) =>
        (device.lastMessageMs ?? device.firstConnectMs ?? -Infinity) <= sinceMs && !isUnknown(device, sinceMs, skipped),
    )
  }
  if (reportedSeconds !== undefined) {
    const sinceMs = wallMs - reportedSeconds * 1000
    tests.push((device) => {
      if ((device.lastMessageMs ?? -Infinity) > sinceMs) return true
      isUnknown(device, sinceMs, skipped)
      return false
    })
  }
  return allOf(tests)
}

/** As `deviceTest`, for the conditions by which the registry counts its devices. @returns undefined if the filter has others */
export function standingTest({
  state,
  tenant,
  group,
  ...others
}: DeviceFilter): ((device: Device | Standing) => boolean) | undefined {
  if (Object.values(others).some((value) => value !== undefined)) return undefined
  const isAffiliated = allOf(affiliationTests({ tenant, group }))
  return (device) => (state === undefined || device.state === state) && isAffiliated(device)
}

/** As `deviceTest`, for the conditions that describe a device. @throws AdminProblem when `where` is invalid */
export function descriptionTest(description: Description): DescriptionTest {
  return allOf(descriptionTests(description))
}

/** Whether a device is within the limit of a caller. */
export function limitTest({ where, group, tenant }: DeviceLimit): DescriptionTest {
  return descriptionTest({ where, group, tenant })
}

function descriptionTests(
  { id, user, group, tenant, where = '' }: Description,
  skipped?: SkippedValues,
): DescriptionTest[] {
  const tests: DescriptionTest[] = affiliationTests({ tenant, group })
  if (id !== undefined) tests.push(textTest(id, (device) => device.id))
  if (user !== undefined) tests.push(textTest(user, (device) => device.user))
  return [...tests, ...conditionsIn(where).map((condition) => attributeTest(condition, skipped))]
}

function affiliationTests({ tenant, group }: Description): AffiliationTest[] {
  const tests: AffiliationTest[] = []
  if (tenant !== undefined) tests.push((device) => (device.tenant ?? '') === tenant)
  if (group !== undefined) tests.push(({ groups }) => (group === '' ? groups.length === 0 : groups.includes(group)))
  return tests
}

function allOf<Tested>(tests: readonly ((device: Tested) => boolean)[]): (device: Tested) => boolean {
  return (device) => {
    for (const test of tests) if (!test(device)) return false
    return true
  }
}

/** Whether the device may have sent a message since then that is not in its row. It then counts as skipped. */
function isUnknown(device: Device, sinceMs: number, skipped: SkippedValues | undefined): boolean {
  if ((device.unknownUntilMs(skipped?.isUnconfirmed) ?? -Infinity) <= sinceMs) return false
  if (skipped) skipped.hasUnknownTime = true
  return true
}

/** Only the empty pattern matches a missing text. */
function textTest(given: string, textOf: (device: DeviceDescription) => string | undefined): DescriptionTest {
  const pattern = new TextPattern(given)
  return (device) => {
    const text = textOf(device)
    return text ? pattern.matches(text) : given === ''
  }
}

function searchTest(search: string): DeviceTest {
  const pattern = new TextPattern((search.includes('*') ? search : `*${search}*`).toLowerCase())
  return (device) => {
    if (pattern.matches(device.id.toLowerCase())) return true
    for (const value of device.attributes.values()) if (pattern.matches(value.toLowerCase())) return true
    return false
  }
}

/** Each condition is tested for each device. */
const maxConditions = 32

/** @throws AdminProblem when `where` is invalid */
export function conditionsIn(where: string): AttributeCondition[] {
  const conditions = conditionTexts(where)
  if (conditions.length > maxConditions) throw malformed(`where: at most ${maxConditions} conditions are allowed`)
  return conditions.map(conditionOf)
}

function conditionOf(text: string): AttributeCondition {
  const condition = parseCondition(text)
  if (condition === undefined)
    throw malformed(
      `where: ${JSON.stringify(text)} is not NAME=VALUE, NAME!=VALUE or a comparison such as NAME<VALUE; ` +
        'a comma separates conditions, so write a comma in a value as \\,',
    )
  const ambiguity = ambiguityOf(condition)
  if (ambiguity !== undefined) throw malformed(`where: ${ambiguity}`)
  return condition
}

function attributeTest(
  { name, operator, value }: AttributeCondition,
  skipped: SkippedValues | undefined,
): DescriptionTest {
  if (isComparison(operator)) {
    const holds = comparisonTest(operator, value, (own) => skipped?.add(name, own))
    if (holds === undefined)
      throw malformed(`where: ${operator} requires a number or a version, not ${JSON.stringify(value)}`)
    return (device) => holds(device.attribute(name) ?? '')
  }
  const matches = textTest(value, (device) => device.attribute(name))
  return operator === '!=' ? (device) => !matches(device) : matches
}

/** Whether a device has the user and the tenant, as far as they are given. An empty text stands for none. */
export function isOwnedBy(device: Device, { user, tenant }: Omit<DeviceChoice, 'id'>): boolean {
  const fits = (given: string | undefined, own = ''): boolean => given === undefined || given === own
  return fits(user, device.user) && fits(tenant, device.tenant)
}

const maxChoices = 5

/** For several devices with the same id. @param field where the request has the id */
export function ambiguousId(devices: readonly Device[], field?: string): AdminProblem {
  const detail = field === undefined ? choicesText(devices) : `${field}: ${choicesText(devices)}`
  return new AdminProblem(409, 'ambiguous', detail, {}, { chooseBy: differingFields(devices) })
}

function differingFields(devices: readonly Device[]): ('user' | 'tenant')[] {
  return (['user', 'tenant'] as const).filter((field) => devices.some((one) => one[field] !== devices[0]![field]))
}

/** Says how to choose between several devices with the same id. */
export function choicesText(devices: readonly Device[]): string {
  const fields = differingFields(devices)
  const choices = devices
    .slice(0, maxChoices)
    .map((device) => fields.map((field) => `${field} ${JSON.stringify(device[field] ?? '')}`).join(' with '))
    .sort()
  const listed = `${choices.join(', ')}${devices.length > maxChoices ? ' …' : ''}`
  return `${devices.length} devices have the ID ${JSON.stringify(devices[0]!.id)}: choose one by ${fields.join(' and ')} (${listed})`
}
