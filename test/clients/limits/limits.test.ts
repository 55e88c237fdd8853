import { expect, test } from 'vitest'
import { defaultConnectionRates } from '../../../src/clients/limits/rates/connection-rates.ts'
import { defaultLimits } from '../../../src/clients/limits/limits.ts'
import { limitsWithin } from '../../../src/node/config/memory.ts'
import { maxLevels } from '../../../src/base/message/topic.ts'
import { automatic, memoryLimits } from '../../../src/sessions/queue-limits.ts'

const mebibyte = 2 ** 20

// The default limits. They determine what unauthenticated clients can do, so changes must be deliberate.
test('defaults', () => {
  expect(defaultLimits).toEqual({
    packetBytes: 268_435_460,
    packetBytesBeforeConnect: 384 * 1024,
    payloadBytes: 268_435_455,
    bytesBeforeConnectTotal: 64 * mebibyte,
    connectSeconds: 120,
    hookSeconds: 5,
    clientIdBytes: 4096,
    userProperties: 10_000,
    userPropertyBytes: 268_435_455,
    subscriptionsPerSession: 10_000_000,
    topicAliases: 32,
    // With values of 100 and 32, the throughput is only a third.
    receiveMaximum: 1024,
    inflightMessages: 1024,
    queueMessages: automatic,
    queueBytes: automatic,
    queueBytesTotal: automatic,
    queueDiskPercent: automatic,
    sessionExpirySeconds: 2 ** 32 - 1,
    keepAliveSeconds: 65_535,
    probeSeconds: 32_767,
    unsentBytes: 512 * mebibyte,
    stallSeconds: 600,
    retainedMessages: 1_000_000_000,
    retainedBytes: 256 * mebibyte,
    delayedMessages: 2_000_000,
    delayedBytes: automatic,
    clientQueues: 10_000,
    clientQueueBytes: automatic,
    abandonedSeconds: 7 * 24 * 3600,
    unusedSeconds: 30 * 24 * 3600,
    sourceDiskPercent: 90,
    deadLetterBytes: 1024 * mebibyte,
    sessionBytes: 4096 * mebibyte,
    deduplicationSeconds: 0,
    deduplicationIds: 1_000_000,
    transactions: 10_000,
    transactionsPerUser: 1000,
    transactionMessages: 1000,
    transactionBytes: 16 * 1024 * 1024,
    transactionBytesTotal: 1024 * mebibyte,
    transactionSeconds: 60,
    transactionChecks: 5,
    sharePercent: 90,
    sysSeconds: 10,
  })
  expect(memoryLimits).toEqual({ queueBytes: 512 * mebibyte, queueBytesTotal: 1024 * mebibyte })
  expect(maxLevels).toBe(100)
  expect(defaultConnectionRates).toEqual({
    atOnce: Infinity,
    beforeConnect: 8192,
    perSecond: 500,
    burst: 20_000,
    neighbours: 65_536,
  })
  expect(limitsWithin(256 * mebibyte, defaultLimits, 96 * mebibyte)).toMatchObject({
    sessionBytes: Math.floor(19.2 * mebibyte),
    retainedBytes: 32 * mebibyte,
    deduplicationIds: 186_413,
    clientQueues: 512,
  })
  expect(limitsWithin(512 * mebibyte, defaultLimits)).toEqual({
    packetBytes: 32 * mebibyte,
    bytesBeforeConnectTotal: 78_293_674,
    transactionBytesTotal: 64 * mebibyte,
    retainedBytes: 84 * mebibyte,
    deduplicationIds: 745_654,
    clientQueues: 2048,
    delayedMessages: 1_761_607,
    deadLetterBytes: 128 * mebibyte,
    sessionBytes: 164 * mebibyte,
  })
})

test.each([128, 256, 512, 4096])(
  'a fleet that fills its total stays below the memory guard in a heap of %i MiB',
  (size) => {
    // Measured on Node.js 24, for devices with three subscriptions, a retained state and a waiting message.
    const [programBytes, countedBytes, deviceBytes] = [34 * 2 ** 20, 1527, 1960]
    const heapBytes = size * 2 ** 20
    const devices = limitsWithin(2 ** 34, defaultLimits, heapBytes).sessionBytes! / countedBytes
    expect(programBytes + devices * deviceBytes).toBeLessThan(0.75 * heapBytes)
  },
)
