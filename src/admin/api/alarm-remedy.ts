import { pastedArgument } from '../../base/message/pasted-argument.ts'

// The REST API keeps names out of `remedy`. The CLI, the dashboard and the log insert them from `names`.

export type RemedyNames = {
  readonly [
    Name in 'client' | 'command' | 'tenant' | 'group' | 'source' | 'node' | 'output' | 'transaction' | 'user'
  ]?: string | undefined
}

type Fill = (names: RemedyNames) => string | undefined

/** A placeholder is identified by the command before it, because ID and NAME can also mean something that the alarm does not name. */
const placeholders: readonly (readonly [command: string, placeholder: string, Fill])[] = [
  ['sessions (?:kick|rm)', 'ID', ({ client, tenant }) => argumentsOf(client, { tenant })],
  ['commands (?:resume|cancel|send --remaining-in)', 'ID', ({ command }) => pastedArgument(command)],
  ['cluster evict', 'NODE', ({ node }) => pastedArgument(node)],
  ['outputs [a-z]+|--output', 'NAME', (names) => pastedArgument(names.output ?? sourceName(names, 'output'))],
  ['streams abort', 'ID --user NAME', ({ transaction, user, tenant }) => argumentsOf(transaction, { user, tenant })],
  [
    'streams rm',
    'NAME --group GROUP',
    (names) => names.group && argumentsOf(sourceName(names, 'stream'), { group: names.group }),
  ],
  ['streams (?:add|rm)|--stream', 'NAME(?! --group)', (names) => pastedArgument(sourceName(names, 'stream'))],
  ['queues rm|--queue', 'NAME', (names) => pastedArgument(sourceName(names, 'queue'))],
]

/** One pass, so that an inserted name is never read as a placeholder. */
const pattern = new RegExp(placeholders.map(([command, text]) => `(?<=(?:${command}) )(${text})\\b`).join('|'), 'g')

/** A placeholder stays if its value is unknown or unsafe to paste. */
export function filledAlarmRemedy(remedy: string, names: RemedyNames = {}): string {
  return remedy.replace(pattern, (text, ...groups: unknown[]) => placeholders[groups.indexOf(text)]![2](names) || text)
}

/** All or nothing: without its options, the ID could select something else. */
function argumentsOf(id: string | undefined, options: Record<string, string | undefined>): string | undefined {
  const given = Object.entries(options).filter(([, value]) => value !== undefined)
  const words = [pastedArgument(id), ...given.flatMap(([name, value]) => [`--${name}`, pastedArgument(value)])]
  return words.includes(undefined) ? undefined : words.join(' ')
}

/** `jobs@north` for the partition `$queue/jobs:3@north`. */
function sourceName({ source = '' }: RemedyNames, kind: string): string | undefined {
  const prefix = `$${kind}/`
  return source.startsWith(prefix) ? source.slice(prefix.length).replace(/:\d+(?=@|$)/, '') : undefined
}
