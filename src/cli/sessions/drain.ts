import type { Command } from 'commander'
import { api } from '../../api/index.ts'
import { AdminClient, adminCommand, type AdminFlags } from '../admin/client.ts'
import { decimal, integer } from '../flags.ts'
import { interruptible, type Io, note } from '../io.ts'
import { printRecord } from '../output.ts'
import { Progress } from '../progress.ts'
import { countText, plural } from '../text.ts'

const help = `
MQTT 5 clients get the address of another node with reason code 0x9C. Others are only disconnected, and may return if no
load balancer sends them elsewhere. The node stays in the cluster; to empty it completely, use godwit cluster drain.

Examples:
  godwit sessions drain --node a --count 500
  godwit sessions drain --node a --count 500 --rate 20`

interface SessionDrainFlags extends AdminFlags {
  readonly count: number
  readonly rate: number
}

/** A request has at most this many clients, and about this duration, so that Ctrl-C ends the drain soon. */
const maxClients = 1000
const requestSeconds = 2

/** `godwit sessions drain`. */
export function drainCommand(io: Io): Command {
  return adminCommand('drain', 'send clients of a node to other nodes')
    .requiredOption('--count <clients>', 'number of clients', integer(1, 1e9))
    .option('--rate <clients>', 'clients per second', decimal(0.1, 1_000_000), 100)
    .option('--node <name>', 'node of the clients (default: the one that --data or --admin selects)')
    .option('--json', 'print JSON')
    .addHelpText('after', help)
    .action((flags: SessionDrainFlags) => drain(flags, io))
}

async function drain({ count, rate, node, json, ...flags }: SessionDrainFlags, io: Io): Promise<void> {
  const client = await AdminClient.of(flags, io.env)
  const size = Math.min(maxClients, Math.max(1, Math.ceil(rate * requestSeconds)))
  const progress = new Progress(io)
  let total = 0
  try {
    for (let last = 1; total < count && last > 0; total += last) {
      const request = { node, count: Math.min(size, count - total), clientsPerSecond: rate }
      const answer = client.call(api.sessions.drain, request, Infinity)
      last = (await interruptible(io, answer)).disconnected
      if (io.stderr.isTTY) progress.show(() => `${countText(total + last)} of ${countText(count)}`)
    }
  } finally {
    progress.end()
  }
  if (json) printRecord(io, { disconnected: total })
  else note(io, `${plural(total, 'client')} disconnected`)
}
