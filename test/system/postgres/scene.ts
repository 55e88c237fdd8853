import { main } from '../../support/program.ts'
import type { DefaultFleet } from '../../support/default-fleet.ts'
import { buildRelease } from '../../support/releases.ts'
import { type Postgres, startPostgres } from './server.ts'
import type { Machine, Site } from './site.ts'

export type Setup = 'with a replica' | 'without a replica'

/** Starts a cluster, works on it, and checks the result. */
export type Run = (site: Site, setup: Setup) => Promise<void>

/** A running cluster of three nodes under load. */
export interface Scene {
  readonly site: Site
  readonly fleet: DefaultFleet
  /** Undefined in a cluster without a replica. */
  readonly postgres: Postgres | undefined
  /** The machine at which the publishers begin. */
  readonly a: Machine
  readonly b: Machine
  readonly c: Machine
}

export interface ReplicaScene extends Scene {
  readonly postgres: Postgres
}

export function queueWith(partitions: number): object {
  return { queues: { readings: { filter: 'sensors/#', partitions } } }
}

/** Runs the steps in a cluster with a queue, and counts the messages at the devices and in the queue. */
export function underLoad(steps: (scene: Scene) => Promise<void>, release?: string): Run {
  return async (site, setup) => {
    const postgres = setup === 'with a replica' ? await startPostgres() : undefined
    const program = release === undefined ? main : await buildRelease(release)
    const [a, b, c] = await site.start({ replica: postgres?.url, ...queueWith(4) }, program)
    if (postgres) await site.untilReplicating()
    const fleet = await site.startFleet()
    await steps({ site, fleet, postgres, a, b, c })
    await fleet.addWorker('readings')
    await fleet.verify()
  }
}

/** `underLoad` for steps that work on the database. */
export function withReplica(steps: (scene: ReplicaScene) => Promise<void>): Run {
  return (site) => underLoad((scene) => steps({ ...scene, postgres: scene.postgres! }))(site, 'with a replica')
}
