// @run slow
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { connect, type Socket } from 'node:net'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { main, Program, root, readListeners, temporary } from '../support/program.ts'
import { connectBytes, gone } from '../base/platform/net/kit.ts'

/** Starts a broker with a low limit of open files, and connects a client. */
async function start(files: number) {
  const folder = temporary()
  const file = join(folder, 'godwit.yaml')
  const configured = (more = ''): void =>
    writeFileSync(file, `listeners: [{ url: 'tcp://127.0.0.1:0' }]\nadmin: { listen: off }\n${more}`)
  configured()
  const preload = join(root, 'test/node/exhaust-descriptors.mjs')
  const line = `ulimit -n ${files}; exec "$0" --import "$1" "$2" start --config "$3" --data "$4"`
  const args = ['-c', line, process.execPath, `file://${preload}`, main, file, join(folder, 'data')]
  const program = new Program('sh', args)
  const { urls } = await readListeners(program)
  const port = Number(new URL(urls[0]!).port)
  return { program, configured, dial: () => connect(port, '127.0.0.1').on('error', () => {}) }
}

/** Whether CONNACK arrived before the connection was closed. */
function welcomed(socket: Socket): Promise<boolean> {
  socket.write(connectBytes)
  return new Promise((resolve) => {
    socket.once('data', () => resolve(true)).once('close', () => resolve(false))
  })
}

describe('abuse 15: no free file descriptors', () => {
  test(
    'clients cannot use the last descriptors: the broker refuses further ones, logs this once, and accepts again later',
    { tags: ['slow'] },
    async () => {
      const { program, configured, dial } = await start(256)
      const sockets: Socket[] = []
      const open = async (): Promise<boolean> => {
        const socket = dial()
        sockets.push(socket)
        return welcomed(socket)
      }
      let count = 0
      while (await open()) count++
      expect(count).toBe(128)
      for (let i = 0; i < 20; i++) expect(await open()).toBe(false)
      expect((await program.err.until('a connection was rejected')).match(/a connection was rejected/g)).toHaveLength(1)
      // File descriptors remain for a reload and for the store.
      configured('limits: { queueMessages: 7 }\n')
      program.signal('SIGHUP')
      await program.err.until('was reloaded')
      sockets[0]!.destroy()
      while (!(await open()));
      for (const socket of sockets) socket.destroy()
    },
  )

  test(
    'when another part of the process uses the last one: refuses clients, keeps the configuration at a reload, and recovers',
    { tags: ['slow'] },
    async () => {
      const { program, configured, dial } = await start(256)
      const here = dial()
      expect(await welcomed(here)).toBe(true)
      program.signal('SIGUSR2')
      await program.err.until('descriptors: EMFILE')
      for (let i = 0; i < 10; i++) await gone(dial())
      configured('limits: { queueMessages: 7 }\n')
      program.signal('SIGHUP')
      expect(await program.err.until('the previous one remains in use')).toMatch(/cannot read .*godwit.yaml/)
      // Connected clients are still served.
      here.write(Buffer.from('c000', 'hex'))
      expect((await once(here, 'data'))[0]).toEqual(Buffer.from('d000', 'hex'))
      program.signal('SIGUSR2')
      await program.err.until('descriptors: released')
      expect(await welcomed(dial())).toBe(true)
      program.signal('SIGHUP')
      await program.err.until('was reloaded')
      program.signal('SIGTERM')
      expect(await program.code).toBe(0)
    },
  )
})
