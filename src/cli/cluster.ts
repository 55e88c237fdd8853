import { Command } from 'commander'
import { drainCommand } from './cluster/drain.ts'
import { evictCommand } from './cluster/evict.ts'
import { initCommand } from './cluster/init.ts'
import { joinCommand } from './cluster/join.ts'
import { leaveCommand } from './cluster/leave.ts'
import { rotateKeyCommand } from './cluster/rotate-key.ts'
import { routesCommand } from './cluster/routes.ts'
import { statusCommand } from './cluster/status.ts'
import { tokenCommand } from './cluster/token.ts'
import type { Io } from './io.ts'

/** `godwit cluster`: creates a cluster, and manages its nodes. */
export function clusterCommand(io: Io): Command {
  return new Command('cluster')
    .description('create a cluster, and manage its nodes')
    .helpCommand(false)
    .addCommand(initCommand(io))
    .addCommand(tokenCommand(io))
    .addCommand(joinCommand(io))
    .addCommand(statusCommand(io))
    .addCommand(drainCommand(io))
    .addCommand(leaveCommand(io))
    .addCommand(evictCommand(io))
    .addCommand(routesCommand(io))
    .addCommand(rotateKeyCommand(io))
}
