// Brokers of earlier releases write the data directories and the replica, and this release continues with them.
import { expect, test } from 'vitest'
import { main } from '../../support/program.ts'
import { buildRelease, format12Release, hasRelease, previousRelease } from '../../support/releases.ts'
import { Broker } from './broker.ts'
import { Load } from './load.ts'
import { startNodes } from './nodes.ts'
import { startPostgres } from './server.ts'

const endings = ['stop', 'kill', 'loss of the disk'] as const
type Ending = (typeof endings)[number]

// One test for both cases, because the build of the release takes seconds.
test.skipIf(!hasRelease(previousRelease))('an upgrade from 0.9.0 with a replica loses nothing', async () => {
  const [{ url, port }, oldMain] = await Promise.all([startPostgres(), buildRelease(previousRelease)])
  await upgradeSingleBroker(url, oldMain)
  await upgradeCluster(port, oldMain)
})

test.skipIf(!hasRelease(format12Release))('this release continues with the replica of 0.7.0', async () => {
  const [{ url, port }, oldMain] = await Promise.all([startPostgres(), buildRelease(format12Release)])
  await upgradeSingleBroker(url, oldMain)
  const brokers = (await startNodes([port], [], {}, oldMain)).map(({ broker }) => broker)
  const load = new Load(brokers, 2)
  await load.start()
  await Promise.all(brokers.map((broker, at) => end(broker, endings[at]!)))
  await Promise.all(brokers.map(startThisRelease))
  await load.progress()
  await load.verify()
})

async function upgradeSingleBroker(url: string, oldMain: string): Promise<void> {
  const broker = new Broker('broker', { url, schema: 'single' })
  broker.main = oldMain
  await broker.startFirst()
  const load = new Load([broker], 1)
  await load.start()
  // The second start restores a copy that both releases have written.
  for (const ending of ['stop', 'loss of the disk'] as const) {
    await restartWithThisRelease(broker, ending)
    await load.progress()
  }
  await load.verify()
}

async function upgradeCluster(databasePort: number, oldMain: string): Promise<void> {
  const brokers = (await startNodes([databasePort], [], {}, oldMain)).map(({ broker }) => broker)
  const load = new Load(brokers, 2)
  await load.start()
  for (const [at, ending] of endings.entries()) {
    await restartWithThisRelease(brokers[at]!, ending)
    await load.progress()
  }
  await load.verify()
}

async function restartWithThisRelease(broker: Broker, ending: Ending): Promise<void> {
  await end(broker, ending)
  await startThisRelease(broker)
}

async function end(broker: Broker, ending: Ending): Promise<void> {
  if (ending === 'stop') {
    broker.program.signal('SIGTERM')
    expect(await broker.program.code).toBe(0)
  } else await broker.kill(ending === 'loss of the disk')
}

async function startThisRelease(broker: Broker): Promise<void> {
  broker.main = main
  await broker.start()
}
