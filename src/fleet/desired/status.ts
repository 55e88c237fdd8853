import { hashOf } from '../../base/util/hash.ts'
import type { DeviceDescription } from '../devices/device.ts'
import { hasReported } from '../devices/reported-types.ts'
import type { DesiredMessage } from '../devices/settings.ts'
import { type Attempt, type DeviceAttempts, isInDoubt } from './attempts.ts'
import type { DesiredReason, DesiredState, DesiredStatus, DesiredValue } from '../devices/desired-status.ts'
import { isForDevice } from './rows.ts'
import type { Wanted } from './values.ts'

/** Whether a message has a value that the device does not report. */
export function hasDrifted({ attributes }: DesiredMessage, device: DeviceDescription, { now }: Wanted): boolean {
  return attributes.some((name) => now.has(name) && !hasReported(device, name, now.get(name)!.values.get(name)!))
}

/** Whether a message must be sent even if the device has reported its values. See `Attempt.isCorrection`. */
export function needsCorrection(message: DesiredMessage, wanted: Wanted, known: Attempt | undefined): boolean {
  if (known === undefined || !message.attributes.some((name) => wanted.now.has(name))) return false
  return isInDoubt(known, signatureOf(message, wanted))
}

/** See `Attempt.signature`. Setting the same value again also counts, so that an operator can force a retry. */
export function signatureOf({ attributes, topic, source }: DesiredMessage, { now }: Wanted): number {
  return hashOf(JSON.stringify([topic, source, attributes.map((name) => now.get(name)?.id)]))
}

/** Undefined: the device has no desired value. @param waitsFor why nothing is sent to it at present */
export function statusOf(
  messages: readonly DesiredMessage[],
  device: DeviceDescription,
  wanted: Wanted,
  attempts: DeviceAttempts,
  waitsFor: () => DesiredReason | undefined,
): DesiredStatus | undefined {
  const values: DesiredValue[] = []
  let copies = 0
  for (const message of messages) {
    const known = attempts.get(message.name)
    const attempt =
      known && known.state !== 'in-sync' && known.signature === signatureOf(message, wanted) ? known : undefined
    copies = Math.max(copies, attempt?.copies ?? 0)
    const isOutdated = needsCorrection(message, wanted, known) && !hasDrifted(message, device, wanted)
    for (const name of message.attributes) {
      const change = wanted.later.get(name) ?? wanted.now.get(name)
      if (change === undefined) continue
      const [desired, reported] = [change.values.get(name)!, device.reported(name)]
      const [state, reason] =
        hasReported(device, name, desired) && !isOutdated
          ? (['in-sync'] as const)
          : wanted.later.has(name)
            ? (['pending', 'stage'] as const)
            : progressOf(attempt, waitsFor())
      values.push({ name, desired, reported, change: change.id, isForDevice: isForDevice(change.to), state, reason })
    }
  }
  const worst = worstOf(values)
  return worst && { state: worst.state, reason: worst.reason, values, copies }
}

export function worstOf(values: readonly DesiredValue[]): DesiredValue | undefined {
  return values.find(({ state }) => state === 'stuck') ?? values.find(({ state }) => state === 'pending') ?? values[0]
}

/** A device that sleeps is nearly always offline, which would hide what has happened at its last wake-up. */
function progressOf(attempt: Attempt | undefined, obstacle: DesiredReason | undefined): [DesiredState, DesiredReason] {
  const { state = 'pending', reason = 'due' } = attempt ?? {}
  const isTold = state === 'stuck' || (obstacle === 'offline' && reason !== 'due')
  return [state, isTold ? reason : (obstacle ?? reason)]
}
