import { join } from 'node:path'
import { test } from 'vitest'
import { DefaultClients } from '../../support/default-clients.ts'
import { freePort, startGodwit, temporary } from '../../support/program.ts'

test.each(['SIGTERM', 'SIGKILL'] as const)('mqtt.js and Paho continue after %s and a restart', async (signal) => {
  const args = ['--listen', `tcp://127.0.0.1:${await freePort()}`, '--data', join(temporary(), 'data')]
  const { program, port } = await startGodwit(args)
  const clients = await DefaultClients.start(() => [port])
  program.signal(signal)
  await program.code
  await clients.untilAttemptFailed()
  await startGodwit(args)
  await clients.verify()
})
