import { MqttError, Reason, temporary } from '../base/message/reason.ts'
import { remedies } from '../base/message/remedies.ts'
import type { Store } from './port.ts'

/**
 * How long a request waits for the takeover of a node, which follows 30 s after a normal stop. A client may reach its own time
 * limit first. It then tries again, which mqtt.js does not do after a refusal.
 */
export const takeoverWaitMs = 45_000

/** Why a request gets neither a confirmation nor a refusal. Its record is in the log, and counts when the database returns. */
export const outcomeUnknown = 'the replica is unreachable: the last requests may or may not take effect'

/** Ends a connection without an answer to its open requests. DISCONNECT cannot carry the code 0x88 of CONNACK. */
export function outageError(isConnected: boolean): MqttError {
  const reason = isConnected ? Reason.serverBusy : Reason.serverUnavailable
  return temporary(new MqttError(reason, 'godwit', outcomeUnknown, { remedy: remedies.replicaUnreachable }))
}

/**
 * For a request that may wait for the replica. The result passes its value to `answer`, unless an outage of the replica has
 * called `giveUp` before. So exactly one of the two is called.
 */
export function unlessOutage<T = void>(
  { replica }: Pick<Store, 'replica'>,
  answer: (value: T) => void,
  giveUp: () => void,
): (value: T) => void {
  if (replica === undefined) return answer
  let isOpen = true
  const end = (): boolean => {
    const wasOpen = isOpen
    isOpen = false
    stopListening()
    return wasOpen
  }
  const stopListening = replica.onOutage(() => {
    if (end()) giveUp()
  })
  return (value) => {
    if (end()) answer(value)
  }
}
