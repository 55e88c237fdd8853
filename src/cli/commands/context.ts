import { resolve } from 'node:path'
import { Command } from 'commander'
import { definedOnly } from '../../base/util/defined-only.ts'
import { commandGroup } from '../support/flags.ts'
import { type Column, printRows, showFlags, type ShowFlags } from '../support/output.ts'
import { adminAddress, type Context, contextNamed, readContexts, writeContexts } from './context/file.ts'
import { note, usageError, type Io } from '../support/io.ts'

/** `godwit context`: names for nodes, which all commands for running nodes accept. */
export function contextCommand(io: Io): Command {
  return commandGroup('context', 'save connection settings for the nodes that you administer, and switch between them')
    .addCommand(addCommand(io))
    .addCommand(listCommand(io))
    .addCommand(useCommand(io))
    .addCommand(removeCommand(io))
}

const addHelp = `
The context is stored in godwit/contexts.json in your configuration directory (XDG_CONFIG_HOME, or else ~/.config). The
token stays in its file. An existing context with this name is replaced.`

function addCommand(io: Io): Command {
  return new Command('add')
    .description("save a node's connection settings as a context")
    .argument('<name>', 'name of the context')
    .option('--data <directory>', 'data directory of the node, if it is on this machine')
    .option('--admin <host:port>', "address of the node's REST API (admin listener)")
    .option('--token-file <file>', 'file containing the API token')
    .addHelpText('after', addHelp)
    .action((name: string, { data, admin, tokenFile }: Context) => {
      if (data === undefined && (admin === undefined || tokenFile === undefined))
        throw usageError('specify the node with --data, or with --admin and --token-file')
      const address = admin === undefined ? undefined : adminAddress(admin)
      const file = readContexts(io.env)
      const path = (given: string | undefined): string | undefined => (given === undefined ? undefined : resolve(given))
      const context = definedOnly({ data: path(data), admin: address, tokenFile: path(tokenFile) })
      const contexts = { ...file.contexts, [name]: context }
      writeContexts({ ...file, contexts }, io.env)
      if (file.current !== name)
        note(io, `select it with --context ${name}, or for all commands: godwit context use ${name}`)
    })
}

function listCommand(io: Io): Command {
  return showFlags(new Command('ls').description('list the contexts')).action((flags: ShowFlags) => {
    const { current, contexts } = readContexts(io.env)
    const rows = Object.entries(contexts).map(([name, context]) => ({ name, current: name === current, ...context }))
    printRows(rows, columns, flags, io)
  })
}

const columns: readonly Column<Context & { readonly name: string; readonly current: boolean }>[] = [
  { head: 'CURRENT', plain: ({ current }) => (current ? '*' : '') },
  'name',
  'admin',
  'tokenFile',
  'data',
]

function useCommand(io: Io): Command {
  return new Command('use')
    .description('select a context for all commands')
    .argument('[name]', 'name of the context; without it, none is selected')
    .action((name: string | undefined) => {
      const { contexts } = readContexts(io.env)
      if (name !== undefined) contextNamed(name, contexts)
      writeContexts({ ...(name !== undefined && { current: name }), contexts }, io.env)
    })
}

function removeCommand(io: Io): Command {
  return new Command('rm')
    .description('remove a context; the node and its token file are not affected')
    .argument('<name>', 'name of the context')
    .action((name: string) => {
      const { current, contexts } = readContexts(io.env)
      contextNamed(name, contexts)
      const others = Object.fromEntries(Object.entries(contexts).filter(([other]) => other !== name))
      writeContexts({ ...(current !== undefined && current !== name && { current }), contexts: others }, io.env)
    })
}
