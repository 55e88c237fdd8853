import { Argument, Command } from 'commander'
import type { Io } from '../support/io.ts'

/** `godwit completion`: prints a script with which a shell completes commands and options. */
export function completionCommand(io: Io): Command {
  return new Command('completion')
    .description('print a shell completion script for commands and options')
    .addArgument(new Argument('<shell>', 'shell to generate the script for').choices(['bash', 'zsh', 'fish']))
    .action((shell: keyof typeof scripts, _flags: object, command: Command) => {
      io.stdout.write(scripts[shell](contextsOf(command.parent!)))
    })
}

interface Word {
  readonly text: string
  readonly description: string
}

/** A command, and what can follow it. */
interface CompletionContext {
  /** The words after `godwit`, each with a space before it. */
  readonly path: string
  readonly commands: readonly Word[]
  readonly options: readonly (Word & {
    readonly takesValue: boolean
    readonly choices: readonly string[]
  })[]
  /** Choices of the arguments. */
  readonly choices: readonly string[]
}

function contextsOf(command: Command, path = ''): readonly CompletionContext[] {
  const shown = command.createHelp()
  const commands = shown.visibleCommands(command)
  const options = shown
    .visibleOptions(command)
    .flatMap(({ long, short, description, required, optional, argChoices }) =>
      [short, long].flatMap((text) =>
        text ? [{ text, description, takesValue: required || optional, choices: argChoices ?? [] }] : [],
      ),
    )
  const context = {
    path,
    commands: commands.map((inner) => ({ text: inner.name(), description: inner.description() })),
    options,
    choices: command.registeredArguments.flatMap(({ argChoices }) => argChoices ?? []),
  }
  return [
    context,
    ...command.commands.flatMap((inner) =>
      [inner.name(), ...inner.aliases()].flatMap((name) => contextsOf(inner, `${path} ${name}`)),
    ),
  ]
}

/** A word in single quotes, for bash and zsh. */
function quoted(text: string): string {
  return `'${text.replaceAll("'", `'\\''`)}'`
}

/** Lines of `case` that find the command among the words of the line. */
function pathCases(contexts: readonly CompletionContext[]): string {
  return contexts.flatMap(({ path }) => (path === '' ? [] : [quoted(path)])).join(' | ')
}

/** Options with a value, for `case`: those with choices, and the others, which take a file name. */
function valueCases(contexts: readonly CompletionContext[], run: (choices: readonly string[]) => string): string {
  const lines = contexts.flatMap(({ path, options }) =>
    options
      .filter(({ takesValue }) => takesValue)
      .map(({ text, choices }) => `    ${quoted(`${path} ${text}`)}) ${run(choices)} ;;`),
  )
  return lines.join('\n')
}

function bash(contexts: readonly CompletionContext[]): string {
  const words = contexts.map(({ path, commands, options, choices }) => {
    const all = [...commands.map(({ text }) => text), ...choices, ...options.map(({ text }) => text)]
    return `    ${quoted(path)}) words=${quoted(all.join(' '))} ;;`
  })
  return `# bash completion for godwit
_godwit() {
  local word=\${COMP_WORDS[COMP_CWORD]} place= words= i
  for ((i = 1; i < COMP_CWORD; i++)); do
    case "$place \${COMP_WORDS[i]}" in
    ${pathCases(contexts)}) place="$place \${COMP_WORDS[i]}" ;;
    esac
  done
  case "$place \${COMP_WORDS[COMP_CWORD - 1]}" in
${valueCases(contexts, (choices) => `COMPREPLY=($(compgen -W ${quoted(choices.join(' '))} -- "$word")); return`)}
  esac
  case "$place" in
${words.join('\n')}
  esac
  COMPREPLY=($(compgen -W "$words" -- "$word"))
}
complete -o default -F _godwit godwit
`
}

function zsh(contexts: readonly CompletionContext[]): string {
  const item = ({ text, description }: Word): string => quoted(`${text.replaceAll(':', '\\:')}:${description}`)
  const items = contexts.map(({ path, commands, options, choices }) => {
    const words = [...commands.map(item), ...choices.map(quoted)]
    return `    ${quoted(path)}) words_here=(${words.join(' ')}) options_here=(${options.map(item).join(' ')}) ;;`
  })
  return `#compdef godwit
_godwit() {
  local place= i
  local -a words_here options_here
  for ((i = 2; i < CURRENT; i++)); do
    case "$place \${words[i]}" in
    ${pathCases(contexts)}) place="$place \${words[i]}" ;;
    esac
  done
  case "$place \${words[CURRENT - 1]}" in
${valueCases(contexts, (choices) => (choices.length > 0 ? `compadd -- ${choices.map(quoted).join(' ')}; return` : '_files; return'))}
  esac
  case "$place" in
${items.join('\n')}
  esac
  if [[ \${words[CURRENT]} == -* ]]; then
    _describe -o option options_here
  elif ((\${#words_here})); then
    _describe command words_here
  else
    _files
  fi
}
if [ "$funcstack[1]" = _godwit ]; then _godwit "$@"; else compdef _godwit godwit; fi
`
}

function fish(contexts: readonly CompletionContext[]): string {
  const text = (words: string): string => `'${words.replace(/[\\']/g, '\\$&')}'`
  const lines = contexts.flatMap(({ path, commands, options, choices }) => {
    const here = `complete -c godwit -n ${text(`test "$(__godwit_place)" = "${path}"`)}`
    return [
      ...commands.map((word) => `${here} -f -a ${text(word.text)} -d ${text(word.description)}`),
      ...(choices.length > 0 ? [`${here} -f -a ${text(choices.join(' '))}`] : []),
      ...options.map((option) => {
        const name = option.text.startsWith('--') ? `-l ${option.text.slice(2)}` : `-s ${option.text.slice(1)}`
        const value =
          option.choices.length > 0 ? ` -x -a ${text(option.choices.join(' '))}` : option.takesValue ? ' -r' : ''
        return `${here} ${name}${value} -d ${text(option.description)}`
      }),
    ]
  })
  const paths = contexts.flatMap(({ path }) => (path === '' ? [] : [text(path)]))
  return `# fish completion for godwit
function __godwit_place
  set -l place ''
  for word in (commandline -opc)[2..]
    if contains -- "$place $word" ${paths.join(' ')}
      set place "$place $word"
    end
  end
  printf '%s' "$place"
end
${lines.join('\n')}
`
}

const scripts = { bash, zsh, fish } as const
