import { expect, test } from 'vitest'
import { Broker } from './broker.ts'
import { Load } from './load.ts'
import { startPostgres } from './server.ts'

test('a single broker loses nothing when it is restarted, loses its disk, or is replaced while it runs', async () => {
  const { url } = await startPostgres()
  const [old, next] = [new Broker('old', url), new Broker('next', url)]
  await old.startFirst()
  const load = new Load([old], 1)
  await load.start()
  for (const losesDisk of [true, false, true]) {
    await old.kill(losesDisk)
    await old.start()
    await load.progress()
  }
  await next.start()
  const { code, err } = await old.program.ended()
  expect(code).not.toBe(0)
  expect(err).toContain('this node was replaced')
  // As when the host name of the broker gets the new address.
  old.port = next.port
  await load.progress()
  await load.verify()
  next.program.signal('SIGTERM')
  expect(await next.program.code).toBe(0)
})
