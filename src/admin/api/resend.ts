import type { DestinationKind } from './destination-settings.ts'
import { type AnswerOf, api, type ApiCall } from './index.ts'
import { isDeniedSource, isPublisherSource } from '../../base/message/publisher-source.ts'
import type { QoS } from '../../base/message/topic.ts'

export type FullLetter = AnswerOf<typeof api.deadLetters.show>

/** Who gets a dead letter again. */
export interface LetterRecipient {
  /** A client id, or the address of a queue, a stream or an output. */
  readonly name: string
  readonly isDestination: boolean
}

/** @param toClient replaces the client, queue or consumer group that did not get it */
export function recipientOf({ client = '', isOfSource }: FullLetter, toClient: string | undefined): LetterRecipient {
  // Its key selects the partition again.
  if (isOfSource && toClient === undefined)
    return { name: client.replace(/^\$share\/[^/]+\//, '').replace(/:\d+/, ''), isDestination: true }
  return { name: toClient ?? client, isDestination: false }
}

type LetterSource = Pick<FullLetter, 'client' | 'isOfSource'>

/** Whether this is the letter of a delayed or denied message. Only its own node can publish that, with `api.deadLetters.publish`. */
export function isUnpublished({ client = '', isOfSource }: LetterSource): boolean {
  return isOfSource === true && isPublisherSource(client)
}

export function isOfDenied({ client = '', isOfSource }: LetterSource): boolean {
  return isOfSource === true && isDeniedSource(client)
}

/**
 * Sends a letter again, and then removes it, so that a failure does not lose the message.
 * @returns who has got it, or why a session has refused it
 */
export async function replayOne(
  call: ApiCall,
  named: { readonly id: number; readonly node?: string | undefined },
  toClient?: string,
): Promise<{ readonly recipient: string; readonly problem?: string | undefined }> {
  const letter = await call(api.deadLetters.show, named)
  if (isUnpublished(letter) && toClient === undefined) {
    await call(api.deadLetters.publish, named)
    return { recipient: letter.topic! }
  }
  const to = recipientOf(letter, toClient)
  const problem = await resend(call, letter, to)
  if (problem === undefined) await call(api.deadLetters.delete, named)
  return { recipient: to.name, problem }
}

/**
 * Adds the message of a dead letter to a queue, a stream, an output or a session, on whichever node has it.
 * @returns why a session has refused it
 */
export async function resend(call: ApiCall, letter: FullLetter, to: LetterRecipient): Promise<string | undefined> {
  if (isOfDenied(letter)) return 'a denied message can only be published, so that its publisher is authorized again'
  const { topic, qos, payload, encoding, properties, tenant } = letter
  const message = { topic: topic!, qos: qos as QoS, payload: payload!, encoding, properties }
  if (to.isDestination) {
    const [kind, name] = to.name.slice(1).split('/') as [DestinationKind | 'output', string]
    const { publisher, arrival, amqpProperties } = letter
    if (kind === 'output') await call(api.outputs.add, { ...message, ...publisher, name, ...(arrival && { arrival }) })
    else await call(api[`${kind}s`].add, { ...message, name, ...(amqpProperties && { amqpProperties }) })
    return undefined
  }
  const { refused, stopped } = await call(api.sessionQueue.add, { id: to.name, tenant, messages: [message] })
  return (refused[0] ?? stopped)?.reason
}
