import kafkajs from 'kafkajs'
import { expect, test } from 'vitest'
import { partitionOfKey } from '../../../src/destinations/partitions/murmur2.ts'

test('a key has the partition that the Java-compatible partitioner of KafkaJS selects', () => {
  const select = kafkajs.Partitioners.DefaultPartitioner()
  const partitionMetadata = Array.from({ length: 251 }, (_, partitionId) => ({ partitionId, leader: 0 })) as never
  for (let length = 0; length < 40; length++) {
    const key = Buffer.from(Array.from({ length }, (_, at) => (length * 89 + at * 151) % 256))
    expect(partitionOfKey(key, 251)).toBe(select({ topic: 't', partitionMetadata, message: { key, value: null } }))
  }
})
