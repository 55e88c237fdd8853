import type { Command } from '../../fleet/commands/command.ts'
import type { Commands } from '../../fleet/commands/commands.ts'
import { isCommandId } from '../../fleet/commands/rows.ts'
import { AdminProblem, malformed } from '../http/problem.ts'

// A name belongs to one command for as long as the broker keeps that command, so it never moves to another rollout.

/**
 * The command with this ID or name.
 * @param field begins the message of a problem, such as `to.failedIn: `
 * @throws AdminProblem if nodes that could not reach each other have accepted the same name
 */
export function commandBy(commands: Commands, idOrName: string, field = ''): Command | undefined {
  if (isCommandId(idOrName)) return commands.get(idOrName)
  const found = commandsNamed(commands, idOrName)
  if (found.length <= 1) return found[0]
  const ids = found.map(({ id }) => id).join(', ')
  throw new AdminProblem(409, 'ambiguous', `${field}several commands are named "${idOrName}"; use an ID: ${ids}`)
}

/** @throws AdminProblem unless a new command may have this name */
export function checkName(commands: Commands, name: string | undefined): void {
  if (name === undefined) return
  if (isCommandId(name)) throw malformed('name: looks like a command ID; choose another name')
  const [other] = commandsNamed(commands, name)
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
