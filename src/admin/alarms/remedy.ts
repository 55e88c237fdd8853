import { pastedArgument } from '../../base/message/pasted-argument.ts'
import type { AlarmNames } from '../api/status.ts'

/** The names of an alarm as shell-quoted arguments. One that is unknown or unsafe to paste is a placeholder, such as NAME. */
export interface RemedyArguments {
  /** With `--tenant`. */
  readonly client: string
  readonly command: string
  readonly node: string
  readonly output: string
  readonly queue: string
  readonly stream: string
  /** The stream, with `--group`. */
  readonly consumerGroup: string
  /** With `--user` and `--tenant`. */
  readonly transaction: string
}

/** What an operator can do about an alarm. A function puts the alarm's names into the commands that it suggests. */
export type AlarmRemedy = string | ((values: RemedyArguments) => string)

export function remedyText(remedy: AlarmRemedy, names: AlarmNames = {}): string {
  if (typeof remedy === 'string') return remedy
  const { client, command, node, output, group, transaction, user, tenant, source } = names
  const stream = nameIn(source, 'stream')
  return remedy({
    client: argumentsOf(client, { tenant }) ?? 'ID',
    command: pastedArgument(command) ?? 'ID',
    node: pastedArgument(node) ?? 'NODE',
    output: pastedArgument(output ?? nameIn(source, 'output')) ?? 'NAME',
    queue: pastedArgument(nameIn(source, 'queue')) ?? 'NAME',
    stream: pastedArgument(stream) ?? 'NAME',
    // Without its group, the command would delete the stream.
    consumerGroup: (group === undefined ? undefined : argumentsOf(stream, { group })) ?? 'NAME --group GROUP',
    transaction: argumentsOf(transaction, { user, tenant }) ?? 'ID --user NAME',
  })
}

/** All or nothing: without its options, the ID could select something else. */
function argumentsOf(id: string | undefined, options: Record<string, string | undefined>): string | undefined {
  const given = Object.entries(options).filter(([, value]) => value !== undefined)
  const words = [pastedArgument(id), ...given.flatMap(([name, value]) => [`--${name}`, pastedArgument(value)])]
  return words.includes(undefined) ? undefined : words.join(' ')
}

/** `jobs@north` for the partition `$queue/jobs:3@north`. Undefined: the source is of another kind. */
function nameIn(source: string | undefined, kind: 'queue' | 'stream' | 'output'): string | undefined {
  const prefix = `$${kind}/`
  return source?.startsWith(prefix) ? source.slice(prefix.length).replace(/:\d+(?=@|$)/, '') : undefined
}
