import { expect, onTestFinished, test, vi } from 'vitest'
import { TopicTable } from '../../src/base/message/topic.ts'
import { openStore } from '../../src/node/store.ts'
import { nodeHost } from '../../src/base/platform/host.ts'
import { QueueEntryPages } from '../../src/store/queue-entry-pages.ts'
import { textCodec } from '../../src/store/tables/codecs.ts'
import { AuthFiles } from '../support/auth.ts'

test('a checkpoint follows when the log has grown by a twelfth of the heap limit', async () => {
  const config = new AuthFiles().config('data: data')
  const host = nodeHost({ debug() {}, info() {}, warn() {}, error() {} })
  vi.stubEnv('NODE_OPTIONS', '--max-old-space-size=12')
  onTestFinished(() => void vi.unstubAllEnvs())
  const { store, storeStats, closeStore } = await openStore(config, host, new TopicTable(1), new QueueEntryPages())
  onTestFinished(closeStore)
  store.setStateSource({ session: () => undefined, retained: () => undefined, retainedTopics: () => [], moved() {} })
  const table = store.table('bridge-filters', textCodec)
  for (let row = 0; row < 30; row++) table.set(String(row), 'x'.repeat(50_000))
  await new Promise<void>((resolve) => store.whenDurable(store.sync(), resolve))
  await expect.poll(() => storeStats!().replayBytes).toBeLessThan(2 ** 20)
})
