import type { Command } from 'commander'

/**
 * Words that people try for a command, where the spelling gives no hint. The first command that exists is meant: a word is
 * looked up in the group in which it was typed.
 */
const synonyms: readonly (readonly [words: readonly string[], ...commands: string[]])[] = [
  [['publish', 'send'], 'pub'],
  [['subscribe', 'listen'], 'sub'],
  [['request'], 'rr'],
  [['run', 'serve'], 'start'],
  [['reload'], 'config reload'],
  [['validate', 'test'], 'config check', 'check'],
  [['passwd', 'password'], 'users passwd', 'passwd'],
  [['adduser', 'useradd'], 'users add'],
  [['subscriptions'], 'subs'],
  [['permissions', 'rules'], 'acl'],
  [['bridge', 'bridges'], 'outputs'],
  [['kick', 'disconnect'], 'sessions kick', 'kick'],
  [['add', 'create', 'new'], 'add', 'create', 'set'],
  [['allow', 'deny', 'grant'], 'set'],
  [['remove', 'delete', 'del'], 'rm'],
]

/** The error for a command line whose command is a synonym. Undefined: it has none. */
export function synonymError(root: Command, args: readonly string[]): string | undefined {
  const words = args[0] === 'help' ? args.slice(1) : args
  let group = root
  for (const [at, word] of words.entries()) {
    const inner = commandAt(group, [word])
    if (inner) {
      group = inner
      continue
    }
    const [, ...commands] = synonyms.find(([known]) => known.includes(word)) ?? []
    const meant = commands.find((command) => commandAt(group, command.split(' ')))
    if (meant === undefined) return undefined
    return `unknown command '${word}'\n(Did you mean godwit ${[...words.slice(0, at), meant].join(' ')}?)`
  }
  return undefined
}

function commandAt(group: Command, [name, ...rest]: readonly string[]): Command | undefined {
  if (name === undefined) return group
  const inner = group.commands.find((one) => one.name() === name || one.aliases().includes(name))
  return inner && commandAt(inner, rest)
}
