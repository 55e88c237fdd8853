import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { onTestFinished, vi } from 'vitest'
import { PasswordPool } from '../../src/base/platform/passwords/password-pool.ts'
import { blockingHasher } from '../../src/base/platform/passwords/password-work.ts'
import { temporaryFolder } from '../support/broker.ts'
import { Godwit, godwit } from './godwit.ts'

/** Lets a started broker check passwords. The threads of its pool exist only in the built program. */
export function hashInProcess(): void {
  const hashing = vi.spyOn(PasswordPool.prototype, 'hash').mockImplementation((work) => blockingHasher.hash(work))
  onTestFinished(() => hashing.mockRestore())
}

/** A broker that `godwit start` runs with a configuration file. */
export async function started(text: string, env: Record<string, string> = { GODWIT_DURABILITY: 'fsync' }, admin = '') {
  const folder = temporaryFolder()
  const data = join(folder, 'data')
  const file = join(folder, 'godwit.yaml')
  const write = (more: string): void =>
    writeFileSync(
      file,
      `listeners: [{ url: 'tcp://127.0.0.1:0' }]\nadmin: { listen: 127.0.0.1:0, ${admin} }\n${more}\n`,
    )
  write(text)
  const command = new Godwit(['start', '-c', file, '--data', data], { env })
  onTestFinished(async () => {
    command.signal('SIGTERM')
    await command.code
  })
  await Promise.race([command.out.until('Try it'), command.code])
  const port = /tcp:\/\/127\.0\.0\.1:(\d+)/.exec(command.out.text)![1]!
  const run = (...args: string[]) => godwit([...args, '--data', data])
  /** Runs a command in the environment of the broker, with this text on stdin. */
  const runWith = (input: string, ...args: string[]) => godwit([...args, '--data', data], { input, env })
  const subscriber = async (id: string, topic: string): Promise<Godwit> => {
    const client = new Godwit(['sub', '-p', port, '-i', id, '-t', topic, '-d'])
    onTestFinished(async () => {
      client.signal('SIGTERM')
      await client.code
    })
    await client.err.until('received SUBACK')
    return client
  }
  return { command, write, run, runWith, subscriber, file, port }
}
