import assert from 'node:assert/strict'
import { load } from '../../load/mqload.mjs'

/**
 * Measures QoS 1 messages between pairs of a publisher and a subscriber, without their connects. Also returns `p99Ms`.
 * @param size `pairs`, the `window` of messages that a publisher has in flight, and the `bytes` of a payload
 * @param flags more arguments of mqload
 */
export function measurePairs(stage, cpuNs, port, { pairs, window = 1, bytes = 64 }, flags = '') {
  const scenario = `-P ${pairs} -S ${pairs} -w ${window} -s ${bytes} -T 20 ${flags}`.trim()
  return stage.meter.sustained(cpuNs, pairs * Math.max(window, 10), async (count, timer) => {
    const { got, acked, dropped, secs, p99_us: p99Us } = await load(port, `${scenario} -n ${count}`, timer.begin)
    assert.deepEqual({ got, acked, dropped }, { got: count, acked: count, dropped: 0 })
    // mqload rounds to a tenth of a millisecond.
    return { seconds: Math.max(secs, 0.0001), p99Ms: p99Us / 1000 }
  })
}
