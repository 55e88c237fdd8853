import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import mqtt from 'mqtt'
import { onTestFinished } from 'vitest'
import { type BrokerOptions, createBroker, type GodwitBroker, type ReceivedMessage } from '../../src/index.ts'
import { Condition } from '../support/condition.ts'
import { temporary } from '../support/program.ts'

/** @param settings of a configuration file, whose folder also has the data */
export async function start(options: BrokerOptions = {}, settings?: object) {
  const logged = new Collected<{ message: string } & Record<string, unknown>>()
  const write = (fields: object, message: string): void => logged.add({ ...fields, message })
  const folder = temporary()
  const config = settings && join(folder, 'godwit.yaml')
  if (config) writeFileSync(config, JSON.stringify({ data: 'data', ...settings }))
  const broker = await createBroker({
    listen: 'tcp://127.0.0.1:0',
    ...(config && { config }),
    log: { debug() {}, info() {}, warn: write, error: write },
    ...options,
    limits: { sysSeconds: 0, ...options.limits },
  })
  onTestFinished(() => broker.close())
  return { broker, logged, folder }
}

export async function connect(to: GodwitBroker | string, options: mqtt.IClientOptions = {}): Promise<mqtt.MqttClient> {
  const url = typeof to === 'string' ? to : to.listeners[0]!.url
  const client = await mqtt.connectAsync(url, { protocolVersion: 5, reconnectPeriod: 0, ...options })
  client.on('error', () => {})
  onTestFinished(() => void client.end(true))
  return client
}

export class Collected<T> {
  readonly items: T[] = []
  readonly #changed = new Condition()

  readonly add = (item: T): void => {
    this.items.push(item)
    this.#changed.notifyAll()
  }

  async until(count: number): Promise<T[]> {
    await this.#changed.until(
      () => this.items.length >= count,
      () => `${count} items, and has ${this.items.length}`,
    )
    return this.items
  }
}

export const textOf = ({ topic, payload }: ReceivedMessage): string => `${topic}=${String(payload)}`

/** Subscribes, and collects the messages as texts. */
export async function watch(broker: GodwitBroker, filter: string): Promise<Collected<string>> {
  const got = new Collected<string>()
  await broker.subscribe(filter, (message) => got.add(textOf(message)))
  return got
}

/** A promise, and the function that resolves it. */
export function latch(): { readonly opened: Promise<void>; readonly open: () => void } {
  let open!: () => void
  const opened = new Promise<void>((resolve) => (open = resolve))
  return { opened, open }
}
