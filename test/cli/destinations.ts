import { expect } from 'vitest'
import type { TestBroker } from '../support/broker.ts'
import { RawClient } from '../support/raw.ts'
import type { godwit } from './godwit.ts'
import { pollTimeoutMs } from '../support/timeouts.ts'

export const patient = { timeout: pollTimeoutMs }

/** Runs command lines, checks their exit code, and returns what they print. */
export function shell(run: (args: readonly string[]) => ReturnType<typeof godwit>) {
  return async (line: string, expected = 0): Promise<string> => {
    const { code, out, err } = await run(line.split(' '))
    expect(code, `${line}: ${out}${err}`).toBe(expected)
    return out + err
  }
}

export async function publish(broker: TestBroker, topic: string, ...payloads: string[]): Promise<void> {
  const publisher = await RawClient.connect(broker, 5, { clientId: 'publisher' })
  for (const payload of payloads) {
    publisher.publish(topic, payload, { qos: 1, messageId: 1, properties: { userProperties: { priority: payload } } })
    await publisher.expect('puback')
  }
  await publisher.disconnect()
}

export async function subscriber(broker: TestBroker, clientId: string, filter: string): Promise<RawClient> {
  const client = await RawClient.connect(broker, 5, { clientId })
  await client.subscribe(filter, 1)
  return client
}

export const lastColumn = (text: string): string => text.match(/[^\t\n]+$/gm)?.join() ?? ''
/** The column ID of `dlq ls`. */
export const letterIds = (text: string): string =>
  text
    .trimEnd()
    .split('\n')
    .map((line) => line.split('\t')[8])
    .join()
export const received = async (client: RawClient): Promise<string> => String((await client.expect('publish')).payload)
