import type { z } from 'zod'
import * as contracts from '../api/contracts.ts'
import { problemSchema } from '../api/problem.ts'

function itemOf<Item extends z.ZodType>({ answer }: { answer: { shape: { items: z.ZodArray<Item> } } }): Item {
  return answer.shape.items.element
}

/** The schemas that have a name in the OpenAPI document, besides the responses. A client generator makes a type of each. */
export function namedSchemas(): Readonly<Record<string, z.ZodType>> {
  const { access, commands } = contracts
  return {
    Problem: problemSchema,
    Ban: itemOf(contracts.bans.list),
    Command: itemOf(commands.list),
    CommandRecipient: itemOf(commands.devices),
    DeadLetter: contracts.deadLetters.list.answer,
    DelayedMessage: contracts.delayed.list.answer,
    DesiredChange: itemOf(contracts.desired.list),
    Device: itemOf(contracts.devices.list),
    DeviceCommand: itemOf(commands.ofDevice),
    BrokerEvent: contracts.events.list.answer.shape.events.element,
    Group: itemOf(access.groups),
    Output: contracts.outputs.list.answer,
    RetainedMessage: itemOf(contracts.retained.list),
    Rule: itemOf(access.rules),
    Session: contracts.sessions.list.answer,
    StoredOutput: itemOf(contracts.storedOutputs.list),
    Subscription: contracts.subscriptions.list.answer,
    User: itemOf(access.users),
  }
}
