import { z } from 'zod'
import { faultOfTopic } from '../../fleet/commands/drafts.ts'
import { payloadWriter } from '../../fleet/desired/payload.ts'
import type { DesiredMessage } from '../../fleet/devices/settings.ts'
import { ExpressionError } from '../../payloads/expressions/cel/library.ts'
import { nonEmptyText, object } from './schema-parts.ts'

export const desiredMessageSchema = object(
  {
    attributes: z
      .array(nonEmptyText, 'must be a list, like [interval]')
      .min(1, 'must name at least one attribute')
      .describe(
        'The attributes that this message sets. Each must be in `devices.attributes`, and in only one message.',
      ),
    topic: nonEmptyText.describe(
      'The topic on which a device takes the message. `%u` stands for the user, `%c` for the client ID, `%d` for the device ID, and `%%` for a percent sign.',
    ),
    payload: nonEmptyText
      .optional()
      .describe(
        "Expression for the payload, in which `desired` has the values as strings, such as `{'interval': int(desired.interval)}`. Default: a JSON object of the desired values, each with the type in which the device reports it.",
      ),
  },
  'a map with attributes, topic and payload',
)

/** @param reported the names in `devices.attributes` @param wrong gets each mistake, with its path in `devices.desired` */
export function desiredMessagesOf(
  entries: Readonly<Record<string, z.output<typeof desiredMessageSchema>>>,
  reported: readonly string[],
  wrong: (path: readonly string[], message: string) => void,
): DesiredMessage[] {
  const taken = new Set<string>()
  return Object.entries(entries).flatMap(([name, { attributes, topic, payload: source }]) => {
    for (const attribute of attributes) {
      if (!reported.includes(attribute))
        wrong([name, 'attributes'], `${attribute} is not in devices.attributes, so no device could report it`)
      else if (taken.has(attribute)) wrong([name, 'attributes'], `${attribute} is named twice in devices.desired`)
      taken.add(attribute)
    }
    const fault = faultOfTopic('topic', topic)?.text.replace(/^topic: /, '')
    if (fault !== undefined) wrong([name, 'topic'], fault)
    try {
      return { name, attributes, topic, source, payloadOf: payloadWriter(source) }
    } catch (error) {
      if (!(error instanceof ExpressionError)) throw error
      wrong([name, 'payload'], `is not a valid expression: ${error.message}`)
      return []
    }
  })
}
