import { z } from 'zod'
import {
  cborFormat,
  formatNames,
  type FormatRule,
  protobufFormat,
  sparkplugFormat,
} from '../../payloads/formats/formats.ts'
import { ProtobufSchema } from '../../payloads/formats/protobuf/schema.ts'
import { parseFilter } from '../../base/message/topic.ts'
import { attempt } from '../../base/util/attempt.ts'
import type { ParsedFile } from './file.ts'
import { besideFile, type ReadFile, tryRead } from './files.ts'
import type { Problem } from './problem.ts'
import { fileName, flag, nonEmptyText, object } from './schema-parts.ts'
import { wireLibrary } from '../../payloads/formats/protobuf/wire.ts'

const filterRule = 'must be a topic filter like meter/+/data'

const formatShape = {
  filter: z
    .string(filterRule)
    .refine((text) => attempt(() => parseFilter(text).filter) === text, filterRule)
    .describe('Topic filter for the messages that use this format.'),
  format: z.enum(formatNames, 'must be sparkplug, protobuf or cbor').describe('Payload encoding.'),
  schema: fileName.optional().describe('For `protobuf`: the `.proto` file.'),
  type: nonEmptyText.optional().describe('For `protobuf`: the fully qualified message type, such as `acme.Reading`.'),
  requestRebirth: flag
    .optional()
    .describe('For `sparkplug`: sends `Node Control/Rebirth` to an edge node whose data has an unknown alias.'),
}

export const formatsSchema = z.array(object(formatShape, 'a map with a filter and a format'), 'must be a list')

/** Reads the schemas. Adds mistakes to `problems`. */
export function formatsOf(
  file: ParsedFile | undefined,
  readFile: ReadFile,
  problems: Problem[],
): FormatRule[] | undefined {
  return file?.values.formats?.flatMap((entry, at): FormatRule | [] => {
    const { filter, format, requestRebirth } = entry
    const wrong = (key: string, message: string): [] => {
      problems.push({ ...file.where(['formats', at, key]), message })
      return []
    }
    for (const key of ['schema', 'type'] as const)
      if ((entry[key] === undefined) === (format === 'protobuf'))
        return wrong(
          key,
          format === 'protobuf'
            ? `the protobuf format requires a ${key}`
            : `${key} is only valid with the protobuf format`,
        )
    // A PUBLISH needs it for Sparkplug, and loading can fail when file descriptors run out.
    if (format !== 'cbor') wireLibrary()
    if (format === 'sparkplug') return { filter, format: sparkplugFormat, requestsRebirth: requestRebirth }
    if (requestRebirth !== undefined)
      return wrong('requestRebirth', 'requestRebirth is only valid with the sparkplug format')
    if (format === 'cbor') return { filter, format: cborFormat() }
    let schema: ProtobufSchema | undefined
    try {
      schema = readSchema(besideFile(file.source, entry.schema!), readFile)
      return { filter, format: protobufFormat(schema, entry.type!) }
    } catch (error) {
      return wrong(schema ? 'type' : 'schema', (error as Error).message)
    }
  })
}

/** @throws Error that names the file */
function readSchema(path: string, readFile: ReadFile): ProtobufSchema {
  const fail = (message: string): never => {
    throw new Error(message)
  }
  return new ProtobufSchema(path, (name) => tryRead(readFile, name, false, fail)!)
}
