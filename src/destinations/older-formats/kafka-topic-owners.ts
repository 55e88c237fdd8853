import type { HostedDestination } from '../hosted-destination.ts'

/** In 0.4.0, an operator who changed a Kafka client's topic took it over, and the stored topic still names that client as its owner. */
export function isTakenOver({ origin }: HostedDestination['state']): boolean {
  return origin === 'api'
}
