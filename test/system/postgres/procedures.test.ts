// Each procedure that the manual gives for a cluster, as a person follows it while devices publish, and with one mistake.
import { expect, test } from 'vitest'
import { DefaultFleet } from '../../support/default-fleet.ts'
import { startGodwit } from '../../support/program.ts'
import { hasRelease, previousRelease } from '../../support/releases.ts'
import * as backups from './procedures-backups.ts'
import * as nodes from './procedures-nodes.ts'
import * as replica from './procedures-replica.ts'
import * as settings from './procedures-settings.ts'
import { type Run, type Setup, underLoad, withReplica } from './scene.ts'
import { Site } from './site.ts'

type Variant = 'equal files' | 'one older file' | 'the mistake'

interface Procedure {
  readonly name: string
  /** The page in `docs` that describes it. */
  readonly page: string
  /** The clusters in which the procedure exists. `follow` runs in the first one, and `mistake` in each. */
  readonly setups: readonly [Setup, ...Setup[]]
  readonly follow: Run
  /** One skipped or misplaced step. The run must reach the goal, or expect a specific error or alarm, and must lose nothing. */
  readonly mistake: readonly [description: string, run: Run]
  /** The variant that runs for every change, in the first setup. */
  readonly inCi?: Variant
  readonly needsRelease?: boolean
}

const plain = ['without a replica'] as const
const replicated = ['with a replica'] as const
const both = [...replicated, ...plain] as const

const procedures: readonly Procedure[] = [
  {
    name: 'restart',
    page: 'guides/cluster.md',
    setups: plain,
    follow: settings.restartPlain,
    mistake: ['the next node is stopped too early', underLoad(settings.restartTwoAtOnce)],
    inCi: 'one older file',
  },
  {
    name: 'restart',
    page: 'guides/cluster.md',
    setups: replicated,
    follow: underLoad(settings.restartEach),
    mistake: ['the next node is stopped too early', underLoad(settings.restartTwoAtOnce)],
  },
  {
    name: 'roll out a rule',
    page: 'guides/cluster.md',
    setups: both,
    follow: underLoad(settings.rollOutRule),
    mistake: ['one node is not reloaded', underLoad(settings.rollOutRuleWithoutReload)],
    inCi: 'equal files',
  },
  {
    name: 'add a node and rebalance',
    page: 'guides/cluster.md',
    setups: both,
    follow: underLoad(nodes.addNode),
    mistake: ['the current file is not copied', underLoad(nodes.addNodeWithOldFile)],
  },
  {
    name: 'rebalance clients',
    page: 'guides/cluster.md',
    setups: both,
    follow: underLoad(settings.rebalanceClients),
    mistake: ['a node is still restarting', underLoad(settings.rebalanceClientsDuringRestart)],
  },
  {
    name: 'add partitions',
    page: 'guides/streams.md',
    setups: both,
    follow: underLoad(settings.addPartitions),
    mistake: ['one node is skipped', underLoad(settings.addPartitionsOnTwoNodes)],
  },
  {
    name: 'drain a node',
    page: 'guides/cluster.md',
    setups: both,
    follow: underLoad(nodes.drainNode),
    mistake: ['another node is still down', underLoad(nodes.drainWhileNodeIsDown)],
  },
  {
    name: 'leave the cluster',
    page: 'guides/cluster.md',
    setups: both,
    follow: underLoad(nodes.leave),
    mistake: ['another node is still down', underLoad(nodes.leaveWhileNodeIsDown)],
  },
  {
    name: 'survive a long outage',
    page: 'guides/cluster.md',
    setups: plain,
    follow: underLoad(nodes.longOutage),
    mistake: ['the nodes are not reloaded', underLoad(nodes.longOutageWithoutReload)],
  },
  {
    name: 'evict and replace',
    page: 'guides/cluster.md',
    setups: plain,
    follow: nodes.replacePlain,
    mistake: ['the eviction is skipped', nodes.replaceWithoutEviction],
  },
  {
    name: 'bring a failed node back',
    page: 'guides/high-availability.md',
    setups: replicated,
    follow: underLoad(nodes.bringBack),
    mistake: ['the machine stays off', underLoad(nodes.leaveSwitchedOff)],
  },
  {
    name: 'replace a lost machine',
    page: 'guides/high-availability.md',
    setups: replicated,
    follow: underLoad(nodes.replaceMachine),
    mistake: ['the old machine still runs', underLoad(nodes.replaceRunningMachine)],
  },
  {
    name: 'evict after a takeover',
    page: 'guides/high-availability.md',
    setups: replicated,
    follow: underLoad(nodes.evictAfterTakeover),
    mistake: ['the takeover has not finished', underLoad(nodes.evictDuringTakeover)],
  },
  {
    name: 'rotate the key',
    page: 'reference/cluster.md',
    setups: both,
    follow: underLoad(settings.rotateKey),
    mistake: ['the files are not copied to one machine', underLoad(settings.rotateKeyWithoutCopying)],
  },
  {
    name: 'add a replica',
    page: 'guides/high-availability.md',
    setups: plain,
    follow: replica.addReplica,
    mistake: ['one node is skipped', replica.addReplicaOnTwoNodes],
    inCi: 'the mistake',
  },
  {
    name: 'move the replica',
    page: 'reference/replication.md',
    setups: replicated,
    follow: withReplica(replica.moveReplica),
    mistake: ['the dump precedes the stop', withReplica(replica.moveReplicaWithEarlyDump)],
  },
  {
    name: 'change the address of the database',
    page: 'reference/replication.md',
    setups: replicated,
    follow: withReplica(replica.changeAddress),
    mistake: ['the nodes are only reloaded', replica.changeAddressWithoutRestart],
  },
  {
    name: 'remove the replica',
    page: 'reference/replication.md',
    setups: replicated,
    follow: withReplica(replica.removeReplica),
    mistake: ['the drain is skipped', withReplica(replica.removeReplicaWithoutDrain)],
  },
  {
    name: 'promote a standby',
    page: 'guides/high-availability.md',
    setups: replicated,
    follow: replica.promoteStandby,
    mistake: ['the positions are not compared', replica.promoteLaggingStandby],
  },
  {
    name: 'restore a dump',
    page: 'reference/replication.md',
    setups: replicated,
    follow: withReplica(replica.restoreDump),
    mistake: ['the schema is dropped in its own transaction', withReplica(replica.restoreDumpInTwoSteps)],
  },
  {
    name: 'restore backups',
    page: 'guides/backup.md',
    setups: plain,
    follow: underLoad(backups.restoreBackups),
    mistake: ['the node is not stopped', underLoad(backups.restoreRunningNode)],
  },
  {
    name: 'restore backups',
    page: 'guides/backup.md',
    setups: replicated,
    follow: underLoad(backups.restoreBackups),
    mistake: ['the copies are not deleted', underLoad(backups.restoreWithoutRemovingCopies)],
  },
  {
    name: 'upgrade',
    page: 'guides/upgrade.md',
    setups: both,
    follow: underLoad(backups.upgrade, previousRelease),
    mistake: ['a new setting is used too early', underLoad(backups.upgradeWithEarlySetting, previousRelease)],
    needsRelease: true,
  },
  {
    name: 'go back',
    page: 'guides/upgrade.md',
    setups: both,
    follow: underLoad(backups.goBack, previousRelease),
    mistake: ['the backup is not restored', underLoad(backups.goBackWithoutRestore, previousRelease)],
    needsRelease: true,
  },
  {
    name: 'lose a node with the primary',
    page: 'guides/patroni.md',
    setups: replicated,
    follow: replica.loseNodeWithPrimary,
    mistake: ['another machine is restarted too early', replica.restartBeforeRecovery],
  },
]

for (const { name, page, setups, follow, mistake, inCi, needsRelease = false } of procedures) {
  const add = (variant: Variant, setup: Setup, title: string, run: Run): void =>
    test.skipIf(needsRelease && !hasRelease(previousRelease))(
      `${name}, ${title} (${page}, ${setup})`,
      { tags: variant === inCi && setup === setups[0] ? [] : ['full'], timeout: 600_000 },
      () => run(new Site(variant === 'one older file' ? 'b' : undefined), setup),
    )
  for (const files of ['equal files', 'one older file'] as const) add(files, setups[0], `with ${files}`, follow)
  for (const setup of setups) add('the mistake', setup, `but ${mistake[0]}`, mistake[1])
}

test('the count shows the messages that a broker drops for a sleeping device', async () => {
  const { port } = await startGodwit(undefined, { env: { GODWIT_LIMITS_QUEUE_MESSAGES: '5' } })
  const fleet = await DefaultFleet.start(() => [port], 'sensors')
  await fleet.finish()
  // Each of the four publishers has sent at least two messages.
  const received = (): number | undefined => fleet.losses().find(({ id }) => id === 'sensors-sleeping-0')?.received
  await expect.poll(received).toBeGreaterThan(0)
  expect(received()).toBeLessThanOrEqual(5)
})
