import { partitionAddress } from '../destinations/address.ts'
import type { BufferDefinition } from './definition.ts'

// An output runs once for each partition of its stream, on the node of that partition. Each instance has its own position, state and
// message ids, under the name `NAME:INDEX`. The first one has the plain name, so it continues when its stream gets partitions.

export const instanceName = (output: string, partition: number): string =>
  partition === 0 ? output : `${output}:${partition}`

export const outputOfInstance = (name: string): string => name.split(':', 1)[0]!

export const streamOfAddress = (address: string): string => address.slice('$stream/'.length)

export function instancesOf(output: BufferDefinition, partitions: number): BufferDefinition[] {
  if (partitions <= 1) return [output]
  return Array.from({ length: partitions }, (_, index) => ({
    ...output,
    name: instanceName(output.name, index),
    stream: streamOfAddress(partitionAddress(`$stream/${output.stream!}`, index)),
  }))
}
