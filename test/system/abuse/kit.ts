import { expect } from 'vitest'
import type { ByteStream } from '../../../src/base/host.ts'
import { Reason } from '../../../src/base/message/reason.ts'
import { receiveTexts, join, publishEach } from '../../conformance/kit.ts'
import type { Version } from '../../conformance/wire.ts'
import type { TestBroker } from '../../support/broker.ts'

// Helpers for the tests of abuse classes. The title of each test begins with its row in src/clients/README.md: `abuse 7: …`.

/** Two clients that follow the protocol. */
export interface NormalClients {
  /** Sends one message of each QoS from one client to the other, and checks that the broker has logged no internal error. */
  served(): Promise<void>
}

export async function connectNormalClients(broker: TestBroker, version: Version = 5): Promise<NormalClients> {
  const from = await join(broker, 'honest-from', version)
  const to = await join(broker, 'honest-to', version)
  await to.subscribe('t', 0)
  return {
    async served() {
      const messages = ([0, 1, 2] as const).map((qos) => [`message ${qos}`, qos] as const)
      await publishEach(from, messages)
      expect(await receiveTexts(to, 3)).toEqual(messages.map(([payload]) => `t=${payload} q0`))
      await to.expectQuiet()
      expect(broker.log.filter(({ level }) => level === 'error')).toEqual([])
    },
  }
}

/** A client without a socket, for tests with many connections. It records what it receives. */
export class Peer implements ByteStream {
  readonly remote = 'a peer without a socket'
  readonly #sent: Uint8Array[] = []
  /** The broker has ended the connection. */
  ended = false

  /** All received bytes. */
  get sent(): Buffer {
    return Buffer.concat(this.#sent)
  }

  write(bytes: Uint8Array, written: () => void): void {
    this.#sent.push(Uint8Array.from(bytes))
    queueMicrotask(written)
  }

  pause(): void {}

  end(): void {
    this.ended = true
  }

  destroy(): void {
    this.ended = true
  }
}

/** The SUBACK code for a filter that is not allowed. */
export function subscribeDenied(version: Version): number {
  return version === 5 ? Reason.notAuthorized : 0x80
}
