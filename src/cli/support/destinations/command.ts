import type { Command } from 'commander'
import type { DestinationKind } from '../../../api/destination-settings.ts'
import { isDestinationName, destinationNameRule } from '../../../destinations/address.ts'
import { adminCommand } from '../admin/client.ts'
import { flagParser } from '../flags.ts'

/** A command for one queue or stream. @param examples arguments */
export function destinationCommand(
  kind: DestinationKind,
  verb: string,
  description: string,
  ...examples: string[]
): Command {
  const nameOf = (text: string): string => {
    const name = text.startsWith(`$${kind}/`) ? text.slice(kind.length + 2) : text
    if (!isDestinationName(name)) throw new Error(`A name has ${destinationNameRule}`)
    return name
  }
  return adminCommand(verb, description)
    .argument('<name>', `name of the ${kind}`, flagParser(nameOf))
    .addHelpText('after', `\nExamples:${examples.map((line) => `\n  godwit ${kind}s ${verb} ${line}`).join('')}`)
}

export const exampleNames = { queue: 'jobs', stream: 'history' }

export function partFlag(command: Command): Command {
  return command.option('--node <name>', 'only the part on this node, after a move')
}

export function removalFlags(command: Command): Command {
  return partFlag(command).option('--yes', 'do not ask for confirmation')
}
