import type { DeviceDescription } from './device.ts'

// Attributes are text. Where desired state needs the JSON type in which a device has reported one, the row of the device has that type
// as a hidden attribute, so that it is stored, merged and forgotten with the value. The sources of a device are hidden in the same way.

export type ReportedValue = string | number | bigint | boolean
export type ReportedType = 'string' | 'number' | 'boolean'

const typePrefix = '\u0003'
const decimal = /^[+-]?(\d+(\.\d*)?|\.\d+)(e[+-]?\d+)?$/i

/** The hidden attribute that has the type of an attribute. */
export function typeNameOf(attribute: string): string {
  return typePrefix + attribute
}

export function isTypeName(name: string): boolean {
  return name.startsWith(typePrefix)
}

export function typeOfValue(value: ReportedValue): ReportedType {
  return typeof value === 'string' ? 'string' : typeof value === 'boolean' ? 'boolean' : 'number'
}

/** Undefined: the device has not reported the attribute since its type is recorded. */
export function reportedType(device: DeviceDescription, name: string): ReportedType | undefined {
  return device.reported(typeNameOf(name)) as ReportedType | undefined
}

/** Undefined: the text is no value of that type. Without a type, only text that is neither a number nor a boolean has a value. */
export function valueAs(type: ReportedType | undefined, text: string): ReportedValue | undefined {
  const isBoolean = /^(true|false)$/i.test(text)
  switch (type) {
    case 'string':
      return text
    case 'boolean':
      return isBoolean ? text.toLowerCase() === 'true' : undefined
    case 'number':
      if (!decimal.test(text) || !Number.isFinite(Number(text))) return undefined
      return /^[+-]?\d+$/.test(text) && !Number.isSafeInteger(Number(text)) ? BigInt(text) : Number(text)
    case undefined:
      return isBoolean || decimal.test(text) ? undefined : text
  }
}

/** Whether a device has reported a value. One that reports numbers has `21.0` if it reports `21`. */
export function hasReported(device: DeviceDescription, name: string, text: string): boolean {
  const reported = device.reported(name)
  if (reported === text || reported === undefined) return reported === text
  const type = reportedType(device, name)
  return type !== undefined && valueAs(type, text)?.toString() === reported
}
