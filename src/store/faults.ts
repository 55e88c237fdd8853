import type { DiskFault } from '../host.ts'
import { MqttError } from '../mqtt/reason.ts'
import { parseFilter } from '../mqtt/topic.ts'
import { CorruptRecordError } from './records/codec.ts'

/**
 * Message of the CorruptRecordError or MqttError that `read` throws; undefined: none. Other errors are thrown again.
 */
export function faultOf(read: () => void): string | undefined {
  try {
    read()
    return undefined
  } catch (fault) {
    if (fault instanceof CorruptRecordError || fault instanceof MqttError) return fault.message
    throw fault
  }
}

/** Checks a stored subscription filter. @throws CorruptRecordError */
export function checkFilter(filter: string): void {
  const fault = faultOf(() => parseFilter(filter))
  if (fault !== undefined) throw new CorruptRecordError(`a subscription filter is not valid: ${fault}`)
}

export function isDiskFull({ code }: DiskFault): boolean {
  return code === 'ENOSPC' || code === 'EDQUOT'
}
