import { writeFileSync } from 'node:fs'
import path from 'node:path'
import { freePorts, temporaryFolder } from '../support/processes.mjs'

/** Prepares a broker with an AMQP listener, and with the memory limit that godwit chooses in a container of this size. */
export async function prepareBroker(main, containerBytes) {
  const folder = temporaryFolder()
  const [port] = await freePorts(1)
  const config = {
    listeners: [{ url: `amqp://127.0.0.1:${port}` }],
    memory: { limitBytes: Math.floor(0.85 * containerBytes) },
  }
  writeFileSync(path.join(folder, 'godwit.yaml'), JSON.stringify(config))
  const command = [process.execPath, path.resolve(main), 'start', '--config', 'godwit.yaml', '--data', 'data']
  return { folder, port, command }
}
