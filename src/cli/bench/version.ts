import { InvalidArgumentError } from 'commander'
import type { BenchVersion } from './frames.ts'

/** Parses the value of -V. */
export function protocolVersion(text: string): BenchVersion {
  if (text === '5' || text === 'mqttv5') return 5
  if (text === '4' || text === '311' || text === 'mqttv311') return 4
  throw new InvalidArgumentError('It is mqttv311 or mqttv5.')
}
