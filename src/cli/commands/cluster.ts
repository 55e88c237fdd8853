import type { Command } from 'commander'
import { drainCommand, evictCommand, leaveCommand, routesCommand, statusCommand } from './cluster/nodes.ts'
import { initCommand, joinCommand, rotateKeyCommand, tokenCommand } from './cluster/identity.ts'
import { rebalanceCommand } from './cluster/rebalance.ts'
import { commandGroup } from '../support/flags.ts'
import type { Io } from '../support/io.ts'

/** `godwit cluster`: creates a cluster, and manages its nodes. */
export function clusterCommand(io: Io): Command {
  return commandGroup('cluster', 'create a cluster and manage its nodes')
    .addCommand(initCommand(io))
    .addCommand(tokenCommand(io))
    .addCommand(joinCommand(io))
    .addCommand(statusCommand(io))
    .addCommand(drainCommand(io))
    .addCommand(rebalanceCommand(io))
    .addCommand(leaveCommand(io))
    .addCommand(evictCommand(io))
    .addCommand(routesCommand(io))
    .addCommand(rotateKeyCommand(io))
}
