// KafkaJS for tests that run it in their own process. With nothing to send, version 2.2.4 sets a timer for the end of a throttling
// that never began. Node.js reports its negative delay, and only once, so that would hide the same mistake in the broker.
import { createRequire } from 'node:module'
import kafkajs from 'kafkajs'

interface RequestQueue {
  pending: unknown[]
  scheduleCheckPendingRequests: (this: RequestQueue) => void
}

const require = createRequire(import.meta.url)
const { prototype } = require('kafkajs/src/network/requestQueue/index.js') as { prototype: RequestQueue }
const schedule = prototype.scheduleCheckPendingRequests
prototype.scheduleCheckPendingRequests = function () {
  if (this.pending.length > 0) schedule.call(this)
}

export const { Kafka, logLevel } = kafkajs
