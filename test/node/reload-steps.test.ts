import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { ConnectionRates } from '../../src/clients/limits/rates/connection-rates.ts'
import { NodeAccess } from '../../src/node/access.ts'
import { FileUsers } from '../../src/node/file-users.ts'
import { NodeStoredOutputs } from '../../src/node/stored-outputs.ts'
import { started } from '../cli/started.ts'
import { logInAt, mayPublish } from './kit.ts'

const audit = 'audit: { file: audit.log }'
const changed =
  `${audit}\nlimits: { hookSeconds: 8 }\n` +
  'permissions: [{ effect: allow, who: everybody, actions: [publish], topics: [doors] }]'
const bug = new Error('a bug')

function fail(): never {
  throw bug
}

/** Reloads a broker with new limits and rules, while one of its parts fails. */
async function reloadWith(breakPart: () => { mockRestore(): void }) {
  const { write, run, command, file, port } = await started(audit)
  const [client] = await logInAt(Number(port))
  write(changed)
  const spy = breakPart()
  onTestFinished(() => spy.mockRestore())
  const { code, err } = await run('config', 'reload')
  spy.mockRestore()
  const readAudit = () => readFileSync(join(file, '../audit.log'), 'utf8')
  await expect.poll(readAudit).toContain('"event":"reload"')
  return {
    code,
    err,
    log: command.err.text,
    outcome: /"event":"reload".*"outcome":"(\w+)"/.exec(readAudit())![1],
    hasNewRules: !(await mayPublish(client, 'lamps')),
    hasNewSettings: !(await run('config', 'reload', '--dry-run')).out.includes('limits.hookSeconds'),
  }
}

test('a failure while a reload is prepared changes nothing', async () => {
  const result = await reloadWith(() => vi.spyOn(NodeAccess.prototype, 'prepareReload').mockImplementation(fail))
  expect(result).toMatchObject({ code: 3, outcome: 'failed', hasNewRules: false, hasNewSettings: false })
  expect(result.log).toContain('the previous one remains in use')
})

test.each([
  ['connection rates: a bug', () => vi.spyOn(ConnectionRates.prototype, 'relimit').mockImplementation(fail)],
  ['users files: a bug', () => vi.spyOn(FileUsers.prototype, 'configure').mockImplementation(fail)],
  ['a bug', () => vi.spyOn(NodeStoredOutputs.prototype, 'applied').mockRejectedValue(bug)],
])('after a late failure (%s), the rest is applied and reported as in use', async (why, breakPart) => {
  const result = await reloadWith(breakPart)
  for (const text of [result.log, result.err]) {
    expect(text).not.toContain('remains in use')
    expect(text).toContain('the new configuration is in use')
    expect(text).toContain(why)
  }
  expect(result).toMatchObject({ code: 1, outcome: 'partial', hasNewRules: true, hasNewSettings: true })
})
