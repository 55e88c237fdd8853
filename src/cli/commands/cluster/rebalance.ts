import { randomUUID } from 'node:crypto'
import { setTimeout as wait } from 'node:timers/promises'
import type { Command } from 'commander'
import type { AlarmKind } from '../../../admin/api/alarm-kinds.ts'
import { api } from '../../../admin/api/index.ts'
import { shownState } from '../../../admin/api/node-state.ts'
import { AdminClient, adminCommand, type AdminFlags } from '../../support/admin/client.ts'
import { decimal } from '../../support/flags.ts'
import { CliError, Exit, interruptible, note, type Io } from '../../support/io.ts'
import { countText, escapeControls, plural } from '../../support/text.ts'
import { balanceClients, type BalanceReport, type Distribution, type Obstacle } from './client-balance.ts'

interface RebalanceFlags extends AdminFlags {
  readonly clients?: boolean
  readonly rate?: number
}

/** Time for the nodes to hear of the last move. */
const pauseMs = 500
/** A request has at most this many clients, and about this duration, so that Ctrl-C ends the rebalance soon. */
const maxBatch = { clients: 1000, seconds: 10 } as const
/** With these alarms, a node rejects clients. */
const rejectingAlarms: readonly string[] = ['disk', 'memory', 'log-in-database', 'replica'] satisfies AlarmKind[]

const rebalanceHelp = `
With --clients, the busiest nodes disconnect MQTT clients until each node is within 10% of the average. Clients reach
another node through their server list, a round-robin or least-connections load balancer, or an MQTT 5 server
reference. Sessions follow their clients. A last will is published only if its client does not reconnect in 30 seconds.
The command prints the measured distribution, and exits with 1 if it is still uneven or a client has not reconnected.`

/** `godwit cluster rebalance`. */
export function rebalanceCommand(io: Io): Command {
  return adminCommand(
    'rebalance',
    'spread partitions or connected clients evenly across the nodes, and wait until done',
  )
    .option('--clients', 'move connected MQTT clients instead of partitions')
    .option('--rate <clients>', 'with --clients: clients to disconnect per second (default: 100)', decimal(0.1, 1e6))
    .addHelpText('after', rebalanceHelp)
    .action(async (flags: RebalanceFlags) => {
      if (flags.rate !== undefined && !flags.clients) throw new CliError(Exit.usage, '--rate requires --clients')
      const client = await AdminClient.of(flags, io.env)
      await (flags.clients ? rebalanceClients(client, flags.rate ?? 100, io) : rebalancePartitions(client, io))
    })
}

/** A request begins only the next moves, so it is repeated. */
async function rebalancePartitions(client: AdminClient, io: Io): Promise<void> {
  // Two answers must agree, because a node may not have heard of the last move yet.
  for (let before = -1; ; await interruptible(io, wait(pauseMs))) {
    const { nodes, unreachable } = await client.call(api.partitions.rebalance, {})
    if (unreachable) throw new CliError(Exit.failure, `node ${escapeControls(unreachable.join(', '))} did not respond`)
    const left = nodes.reduce((sum, { moves }) => sum + moves, 0)
    if (left === 0 && before === 0) return note(io, 'the partitions are balanced')
    if (left > 0 && left !== before) note(io, `${plural(left, 'partition')} to move`)
    before = left
  }
}

async function rebalanceClients(client: AdminClient, clientsPerSecond: number, io: Io): Promise<void> {
  const run = randomUUID()
  const report = await balanceClients(
    {
      async measure() {
        const clients = await measure(client)
        note(io, `clients: ${distributionText(clients)}`)
        return clients
      },
      async move(node, count) {
        await checkAlarms(client)
        const request = client.call(api.cluster.moveClients, { node, run, count, clientsPerSecond }, Infinity)
        const result = await interruptible(io, request)
        await interruptible(io, wait(pauseMs))
        return result
      },
    },
    Math.min(maxBatch.clients, Math.ceil(clientsPerSecond * maxBatch.seconds)),
  )
  const { moved, returned, cleanSubscribers, after } = report
  note(io, `${plural(moved, 'move')} to another node, ${plural(returned, 'reconnection')} to the same node`)
  if (cleanSubscribers > 0)
    note(
      io,
      `${plural(cleanSubscribers, 'disconnect')} affected a subscriber with a clean session, which misses messages published while it reconnects`,
    )
  const problems = [...problemsOf(report)]
  if (problems.length > 0) throw new CliError(Exit.failure, problems.join('; '))
  note(io, `the clients are balanced: ${distributionText(after)}`)
}

/** Asks each node for its own count. @throws CliError if a node is not serving */
async function measure(client: AdminClient): Promise<Distribution> {
  const { nodes } = await client.call(api.cluster.status, {})
  const members = nodes.filter(({ state }) => state !== 'left' && state !== 'evicted')
  const absent = members.find(({ state, draining }) => draining || (state !== 'self' && state !== 'alive'))
  if (absent) throw notServing(absent.node, `is ${shownState(absent)}`)
  const counts = members.map(async ({ node, state }) => {
    const { clients } = await client.call(api.cluster.status, state === 'self' ? {} : { node })
    return [node, clients] as const
  })
  return new Map((await Promise.all(counts)).sort(([one], [other]) => (one < other ? -1 : 1)))
}

/** Some clients, such as mqtt.js, stop reconnecting after one rejection. */
async function checkAlarms(client: AdminClient): Promise<void> {
  for (const { node, alarms } of (await client.call(api.diagnostics.status, {})).nodes) {
    const found = alarms.find(({ alarm }) => rejectingAlarms.includes(alarm))
    if (found) throw notServing(node, `has raised the ${found.alarm} alarm`)
  }
}

function notServing(node: string, why: string): CliError {
  const text = `node ${node} ${why}, so clients might be unable to reconnect: rebalance when all nodes accept clients`
  return new CliError(Exit.failure, escapeControls(text))
}

const obstacleTexts: Readonly<Record<Obstacle, string>> = {
  returning:
    'its clients keep reconnecting to it, as they do with a single address or behind a hash-based load balancer',
  'no-candidates':
    'none of its remaining clients can be moved (clients with an empty client ID and busy subscribers with a clean session stay)',
  missing: 'most of the clients that it disconnected did not reconnect, so the rebalance was stopped',
  unsteady: 'its client count keeps growing',
}

function* problemsOf({ isBalanced, after, obstacles, missing }: BalanceReport): Generator<string> {
  if (!isBalanced) {
    yield `the clients are not balanced: ${distributionText(after)}`
    for (const [node, obstacle] of obstacles) yield `node ${escapeControls(node)}: ${obstacleTexts[obstacle]}`
  }
  if (missing > 0) yield `${plural(missing, 'client')} did not reconnect within 30 seconds`
}

function distributionText(clients: Distribution): string {
  return [...clients].map(([node, count]) => `${countText(count)} on ${escapeControls(node)}`).join(', ')
}
