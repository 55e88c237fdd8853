// KafkaJS for tests that run it in their own process. With nothing to send, version 2.2.4 sets a timer for the end of a throttling
// that never began. Node.js reports its negative delay, and only once, so that would hide the same mistake in the broker.
import { createRequire } from 'node:module'
import kafkajs from 'kafkajs'

const { prototype } = createRequire(import.meta.url)('kafkajs/src/network/requestQueue/index.js')
const schedule = prototype.scheduleCheckPendingRequests
prototype.scheduleCheckPendingRequests = function (this: { pending: unknown[] }) {
  if (this.pending.length > 0) schedule.call(this)
}

export const { Kafka, logLevel } = kafkajs
