import type { Command } from 'commander'
import { destinationNameRule, isDestinationName } from '../../../destinations/address.ts'
import { adminCommand } from '../../support/admin/client.ts'
import { flagParser } from '../../support/flags.ts'

/** A command for one output or bridge. @param examples arguments */
export function outputCommand(verb: string, description: string, ...examples: string[]): Command {
  return adminCommand(verb, description)
    .argument('<name>', 'name of the output or bridge', flagParser(checkedName))
    .option('--node <name>', 'only on this node of the cluster')
    .addHelpText('after', `\nExamples:${examples.map((line) => `\n  godwit outputs ${verb} ${line}`).join('')}`)
}

function checkedName(name: string): string {
  if (!isDestinationName(name)) throw new Error(`A name must have ${destinationNameRule}`)
  return name
}
