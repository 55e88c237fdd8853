import type { Command, CommandDraft } from '../../fleet/commands/command.ts'
import type { Commands } from '../../fleet/commands/commands.ts'
import { isCommandId } from '../../fleet/commands/rows.ts'
import { AdminProblem, malformed } from '../http/problem.ts'

// A name belongs to one command for as long as the broker keeps that command, so it never moves to another rollout.
// Each device limit has its own names, so that a customer can neither take nor discover those of others.

/**
 * The command with this ID or name.
 * @param field begins the message of a problem, such as `to.failedIn: `
 * @param owner that of the caller, whose own names come first. The result may be a command that it must not see
 * @throws AdminProblem if nodes that could not reach each other have accepted the same name
 */
export function commandBy(commands: Commands, idOrName: string, field = '', owner?: string): Command | undefined {
  if (isCommandId(idOrName)) return commands.get(idOrName)
  const named = commandsNamed(commands, idOrName)
  const own = named.filter((one) => one.owner === owner)
  const found = own.length > 0 ? own : named.filter((one) => owner === undefined || one.owner === undefined)
  if (found.length <= 1) return found[0]
  const ids = found.map(({ id }) => id).join(', ')
  throw new AdminProblem(409, 'ambiguous', `${field}several commands are named "${idOrName}"; use an ID: ${ids}`)
}

/** As `commandBy`, but a limited caller finds only its own commands. */
export function continuedCommand(
  commands: Commands,
  idOrName: string,
  field: string,
  owner?: string,
): Command | undefined {
  const command = commandBy(commands, idOrName, field, owner)
  return owner === undefined || command?.owner === owner ? command : undefined
}

/** @throws AdminProblem unless a new command may have this name */
export function checkName(commands: Commands, { name, owner }: Pick<CommandDraft, 'name' | 'owner'>): void {
  if (name === undefined) return
  if (isCommandId(name)) throw malformed('name: looks like a command ID; choose another name')
  const other = commandsNamed(commands, name).find((one) => one.owner === owner)
  if (other)
    throw new AdminProblem(
      409,
      'name-taken',
      `name: command ${other.id} is already named "${name}"; choose another name`,
    )
}

export function labelOf({ id, name }: Command): string {
  return name === undefined ? id : `"${name}"`
}

function commandsNamed(commands: Commands, name: string): Command[] {
  // `get` maps the repeat of an idempotent request to the first command.
  return commands.latest(commands.size).filter((one) => one.name === name && commands.get(one.id) === one)
}

/** Whether the name, ID, topic or selection of a command contains a text, in any letter case. */
export function searchTest(text: string): (command: Command) => boolean {
  const wanted = text.trim().toLowerCase()
  return ({ name = '', id, topic, selection }) =>
    [name, id, topic, selection].some((field) => field.toLowerCase().includes(wanted))
}
