import {
  decodeContentProperties,
  encodeContentProperties,
} from '../../../../src/base/message/amqp/content-properties.ts'
import { decodeTable, encodeTable } from '../../../../src/base/message/amqp/field-table.ts'
import type { Finding } from '../checker.ts'
import { headers, type Route } from './topology.ts'

export interface AmqpPublication {
  readonly number: number
  readonly route: Route
  readonly bytes: number
  readonly sentMs: number
  isConfirmed: boolean
  /** The queues that have delivered it. */
  readonly seenIn: Set<string>
}

export function bodyOf({ number, bytes }: AmqpPublication): Buffer {
  return Buffer.alloc(bytes, `${number} `)
}

export function propertiesOf({ number, route: { delayMs } }: AmqpPublication): Buffer {
  return encodeContentProperties({
    deliveryMode: 2,
    priority: number % 3,
    messageId: Buffer.from(String(number)),
    headers: encodeTable(delayMs === undefined ? headers : new Map(headers).set('x-delay', delayMs)),
  })
}

/** Compares what AMQP consumers get with what was confirmed. A message may come more than once. */
export class AmqpHistory {
  readonly publications: AmqpPublication[] = []
  /** A simulation sets its own clock. */
  now = (): number => performance.now()
  readonly #incidents: Finding[] = []

  get confirmed(): number {
    return this.publications.filter(({ isConfirmed }) => isConfirmed).length
  }

  get findings(): Finding[] {
    const lost = this.publications.flatMap(({ number, route, isConfirmed, seenIn }) =>
      route.queues
        .filter((queue) => isConfirmed && !seenIn.has(queue))
        .map((queue): Finding => ({
          kind: 'lost',
          what: `AMQP message ${number}, through ${route.name}, is lost for the queue ${queue}`,
        })),
    )
    return [...this.#incidents, ...lost]
  }

  publication(route: Route, bytes: number): AmqpPublication {
    const publication = {
      number: this.publications.length,
      route,
      bytes,
      sentMs: this.now(),
      isConfirmed: false,
      seenIn: new Set<string>(),
    }
    this.publications.push(publication)
    return publication
  }

  delivered(queue: string, properties: Buffer, body: Buffer): void {
    const got = decodeContentProperties(properties)
    const publication = this.publications[Number(String(got.messageId))]
    const gotHeaders = got.headers && decodeTable(got.headers)
    const hasHeaders = [...headers].every(([name, value]) => gotHeaders?.get(name) === value)
    if (!publication || !hasHeaders || !bodyOf(publication).equals(body))
      return this.incident('damaged', `the queue ${queue} has delivered a message that nobody has published`)
    if (!publication.route.queues.includes(queue))
      this.incident('misbehaved', `AMQP message ${publication.number} does not belong in the queue ${queue}`)
    const earlyMs = publication.sentMs + (publication.route.delayMs ?? 0) - this.now()
    if (earlyMs > 0)
      this.incident(
        'misbehaved',
        `AMQP message ${publication.number} comes ${Math.ceil(earlyMs)} ms before its delay ends`,
      )
    publication.seenIn.add(queue)
  }

  incident(kind: Finding['kind'], what: string): void {
    this.#incidents.push({ kind, what })
  }
}
