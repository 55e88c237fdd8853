import { expect } from 'vitest'
import type { Client } from './client.ts'
import type { ConnectOptions } from './connect-packet.ts'
import type { Delivery, PublishOptions } from './history.ts'
import type { SubscribeOptions } from './subscribe-requests.ts'
import { BrokerSimulation, type BrokerSimulationOptions } from './simulation.ts'

// Helpers for scenarios: a simulation without faults, and clients that perform single actions.

export function faultFreeSimulation(options: Partial<BrokerSimulationOptions> = {}): BrokerSimulation {
  return new BrokerSimulation({
    seed: 1,
    syncMs: 0,
    ...options,
    networkConditions: { latencyMs: 1, ...options.networkConditions },
  })
}

export function publishOptions(topic: string, more: Partial<PublishOptions> = {}): PublishOptions {
  const plain = { qos: 1, retain: false, payloadBytes: 1, isWill: false, expirySeconds: -1, contentType: '' } as const
  return { topic, ...plain, ...more }
}

export function subscribeOptions(name: string, more: Partial<SubscribeOptions> = {}): SubscribeOptions {
  return { name, qos: 1, noLocal: false, retainAsPublished: false, retainHandling: 0, ...more }
}

/** Connects, and waits for CONNACK. */
export function connectClient(
  simulation: BrokerSimulation,
  client: Client,
  more: Partial<ConnectOptions> = {},
): Client {
  client.connect({ clean: false, ...more })
  expect(simulation.run(60_000, () => client.online)).toBe(true)
  return client
}

/** Subscribes, and waits for SUBACK. */
export function subscribe(simulation: BrokerSimulation, client: Client, ...requested: SubscribeOptions[]): void {
  client.subscribe(requested, 0)
  expect(simulation.run(60_000, () => client.subscriber.size === 0)).toBe(true)
}

/** The messages that a client has received on a topic. */
export function deliveriesOn(client: Client, topic: string): Delivery[] {
  return client.session.deliveries.filter((delivery) => delivery.topic === topic)
}

/** Runs until `done` returns true, and returns the simulated time that this took. */
export function timeUntil(simulation: BrokerSimulation, mostMs: number, done: () => boolean): number {
  const startMs = simulation.time.now()
  expect(simulation.run(mostMs, done), 'it should have happened by now').toBe(true)
  return simulation.time.now() - startMs
}
