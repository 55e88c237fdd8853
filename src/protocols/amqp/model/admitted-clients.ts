import type { Broker } from '../../../broker/broker.ts'
import type { Client } from '../../../clients/connections/client.ts'
import { Reason } from '../../../base/message/reason.ts'

/** A drain closes so many connections in each tick. */
const drainedPerTick = 100

/** The clients of one protocol that have logged in. A drain closes them. */
export class AdmittedClients {
  readonly #broker: Broker
  readonly #clients = new Set<Client>()

  /** @param title of the protocol */
  constructor(broker: Broker, title: string) {
    this.#broker = broker
    // A client that stayed could get confirms for messages that the node no longer passes on.
    broker.parts.cluster.onDrain({
      left: () => this.#clients.size,
      handOver: () => this.#closeForDrain(),
      describe: () => [`${this.#clients.size} ${title} connections`],
    })
  }

  /** Called after the log-in. False: the connection is closed instead. */
  admits(client: Client): boolean {
    if (this.#broker.parts.cluster.draining) sendAway(client)
    else this.#clients.add(client)
    return client.state !== 'closed'
  }

  /** False: the client was not admitted. */
  delete(client: Client): boolean {
    return this.#clients.delete(client)
  }

  #closeForDrain(): void {
    let left = drainedPerTick
    for (const client of this.#clients) {
      if (left-- === 0) return
      sendAway(client)
    }
  }
}

function sendAway(client: Client): void {
  client.close(Reason.serverMoved, 'this node is being drained: connect to another one')
}
