import { holdWhileConnected, type Peer } from '../clients/peer.ts'
import { Reason } from '../message/reason.ts'
import type { KafkaContext } from './api.ts'

/**
 * Holds a producer until its rates cover the earlier batches. This comes before decompression, so that waiting takes little memory.
 * @param isRepeated a client that disconnects meanwhile sends the records again, so they are not stored
 */
export function whenWithinRate({ broker }: KafkaContext, peer: Peer, isRepeated: boolean, then: () => void): void {
  const { wheel, now } = broker.parts
  const check = (done: () => void): void => {
    if (peer.state === 'closed' || !peer.allowance?.hasLoan()) done()
    else if (peer.ended && isRepeated) peer.close(Reason.quotaExceeded, 'disconnected while it was above its rate')
    else wheel.at(now(), () => check(done))
  }
  holdWhileConnected<void>(peer, check, then)
}
