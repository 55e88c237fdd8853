import { isUtf8 } from 'node:buffer'
import { readFileSync } from 'node:fs'
import { type Command, InvalidArgumentError, Option } from 'commander'
import type { OutputSample } from '../../../admin/api/outputs.ts'
import { repeatedly } from '../../support/flags.ts'
import { readWith } from '../../support/read-file.ts'

/** The content of a message that is not published. */
export interface SampleFlags {
  readonly payload?: string
  readonly payloadFile?: string
  readonly property?: readonly [name: string, value: string][]
  readonly user?: string
}

export function sampleFlags(command: Command): Command {
  return command
    .option('--payload <text>', 'payload of the message')
    .addOption(new Option('--payload-file <file>', 'file with the payload').conflicts('payload'))
    .option('--property <name=value>', 'user property of the message; may be repeated', repeatedly(userProperty))
    .option('--user <name>', 'user name of the publisher')
}

export function sampleOf({ payload, payloadFile, property, user }: SampleFlags): Partial<OutputSample> {
  const bytes = payloadFile === undefined ? undefined : readWith(payloadFile, (path) => readFileSync(path))
  const encoding = bytes === undefined || isUtf8(bytes) ? 'utf8' : 'base64'
  const text = bytes?.toString(encoding) ?? payload
  return {
    ...(text !== undefined && { payload: text, encoding }),
    ...(property && { properties: { userProperties: [...property] } }),
    ...(user !== undefined && { user }),
  }
}

function userProperty(text: string): [string, string] {
  const at = text.indexOf('=')
  if (at < 0) throw new InvalidArgumentError('Expected NAME=VALUE.')
  return [text.slice(0, at), text.slice(at + 1)]
}
