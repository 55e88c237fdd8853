import { startBroker, temporaryFolder, type TestBroker, type TestBrokerOptions } from '../support/broker.ts'
import { RawClient } from '../support/raw.ts'
import { type Given, Godwit, godwit } from './godwit.ts'

/** A broker with an admin listener, and commands that find it by its data directory. */
export interface AdministeredBroker extends TestBroker {
  readonly data: string
  /** Runs a command until it ends. */
  readonly run: (args: readonly string[], given?: Given) => ReturnType<typeof godwit>
  /** Starts a command that runs until it gets a signal. */
  readonly start: (args: readonly string[], given?: Given) => Godwit
}

export async function startAdministered(
  options: TestBrokerOptions = {},
  data = temporaryFolder(),
): Promise<AdministeredBroker> {
  const admin = { host: '127.0.0.1', port: 0, chosen: true, tokenFile: undefined }
  const broker = await startBroker({ ...options, data, config: { ...options.config, admin } })
  return {
    ...broker,
    data,
    run: (args, given) => godwit([...args, '--data', data], given),
    start: (args, given) => new Godwit([...args, '--data', data], given),
  }
}

const kept = { clean: false, properties: { sessionExpiryInterval: 3600 } }

/** `lamp` is offline with one queued message on `plant/light`, and has lost one of QoS 0. */
export async function brokerWithQueue() {
  const broker = await startAdministered()
  const lamp = await RawClient.connect(broker, 5, { clientId: 'lamp', ...kept })
  await lamp.subscribe('plant/#', 1)
  await lamp.disconnect()
  const publisher = await RawClient.connect(broker, 5, { clientId: 'switch' })
  publisher.publish('plant/light', 'on', { qos: 1, messageId: 1 }).publish('plant/light', 'off').publish('other', 'x')
  await publisher.expect('puback')
  await publisher.expectQuiet()
  return { ...broker, publisher }
}

export const cells = (text: string): string[][] =>
  text
    .replace(/\n$/, '')
    .split('\n')
    .map((line) => line.split('\t'))
