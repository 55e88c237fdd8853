import { chmodSync, mkdirSync, readFileSync, renameSync, rmSync, truncateSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { expect, test, vi } from 'vitest'
import { temporaryFolder } from '../support/broker.ts'
import { started } from './started.ts'
import { pollTimeoutMs } from '../support/timeouts.ts'

const reloaded = 'the configuration was reloaded'

test('the log goes to each destination, and SIGHUP opens its file again', async () => {
  const { command, file, write } = await started('logTo: [stdout, { file: broker.log }]')
  const log = join(dirname(file), 'broker.log')
  command.signal('SIGHUP')
  await command.out.until(reloaded)
  renameSync(log, `${log}.1`)
  write('wrong: key')
  command.signal('SIGHUP')
  await command.out.until('is invalid')
  expect(readFileSync(`${log}.1`, 'utf8')).toContain(reloaded)
  expect(JSON.parse(readFileSync(log, 'utf8'))).toMatchObject({ level: 'error' })
  expect(command.err.text).toBe('')
})

test.for([
  ['moved', (log: string) => renameSync(log, `${log}.1`)],
  ['deleted', (log: string) => rmSync(log)],
  ['replaced', (log: string) => [renameSync(log, `${log}.1`), writeFileSync(log, '')]],
  ['truncated', (log: string) => truncateSync(log)],
] as const)('the log continues at its path after its file was %s without a signal', async ([, rotate]) => {
  const { command, file } = await started('logTo: [{ file: broker.log }]')
  const log = join(dirname(file), 'broker.log')
  rotate(log)
  command.signal('SIGTERM')
  await command.code
  expect(readFileSync(log, 'utf8')).toMatch(/^{.*disconnecting the clients.*"stopped"/s)
  expect(command.err.text).toBe('')
})

test('if the rotated file cannot be replaced, the log continues in it, with one warning', async () => {
  const { command, file } = await started('logTo: [{ file: broker.log }]')
  const log = join(dirname(file), 'broker.log')
  renameSync(log, `${log}.1`)
  mkdirSync(log)
  command.signal('SIGTERM')
  await command.code
  expect(readFileSync(`${log}.1`, 'utf8')).toMatch(/disconnecting the clients.*"stopped"/s)
  expect(command.err.text).toMatch(/^warning: .* writing continues in the old file\n$/)
})

test('an empty list logs nothing', { tags: ['full'] }, async () => {
  const { command } = await started('logTo: []')
  command.signal('SIGTERM')
  await command.code
  expect(command.err.text + command.out.text).not.toContain('stopped')
})

test('syslog gets each line with its priority', { tags: ['full'] }, async () => {
  const folder = temporaryFolder()
  writeFileSync(join(folder, 'logger'), '#!/bin/sh\nexec grep -m 1 reloaded > "$0.out"\n')
  chmodSync(join(folder, 'logger'), 0o755)
  const { command } = await started('logTo: [syslog]', { GODWIT_DURABILITY: 'os', PATH: `${folder}:/usr/bin:/bin` })
  command.signal('SIGHUP')
  await vi.waitFor(
    () => expect(readFileSync(join(folder, 'logger.out'), 'utf8')).toMatch(/^<30>{"level":"info"/),
    pollTimeoutMs,
  )
  await command.err.until('nothing is being sent to syslog')
})
