import type { Command } from 'commander'
import { logLevels } from '../../admin/api/log-level.ts'
import { ConfigOption } from './config-option.ts'
import { repeated } from './flags.ts'

/** The flags that override the configuration. `start` uses them, and commands that show what it would do. */
export function configFlags(command: Command): Command {
  return command
    .option(
      '--listen <url>',
      'client listener address: tcp://, tls://, ws://, wss://, kafka(s)://, amqp(s):// or stomp(s)://host:port; may be repeated; replaces the addresses of configured listeners',
      repeated,
    )
    .option('--data <directory>', 'data directory, for everything that must survive a restart')
    .option(
      '--durability <class>',
      'default durability class (what an acknowledgement waits for): replicated, fsync, os, memory',
    )
    .addOption(new ConfigOption('configuration file: YAML, or a mosquitto.conf'))
    .option('--cluster <directory>', 'cluster directory, created by godwit cluster init')
    .option('--node <name>', "this node's name in the cluster; must be unique and stay the same across restarts")
    .option('--cluster-listen <host:port>', 'address to listen on for connections from other nodes')
    .option(
      '--cluster-advertise <host:port>',
      'address at which other nodes reach this one (default: --cluster-listen)',
    )
    .option('--join <host:port>', 'address of another cluster node; may be repeated', repeated)
    .option('--join-token <token>', 'token from godwit cluster token, for a machine without the cluster directory')
    .option('--admin <host:port>', 'REST API address, lan for the local network, or off')
    .option('--log-level <level>', `minimum severity to log: ${logLevels.join(', ')}`)
    .option('--allow-public', 'allow connections from other machines even though authentication is off')
}
