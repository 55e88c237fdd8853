import { cpSync, existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { parse } from 'yaml'
import { root, run, temporary } from '../support/program.ts'
import { hasMark, isFast, listTests, suiteNames, suiteOf, tagSizes, wholeNodes } from '../support/suites.ts'

// Each test must run before a release. The scripts run with a fake npm, which prints its calls and starts no test.

const textOf = (path: string): string => readFileSync(join(root, path), 'utf8')
const { scripts } = JSON.parse(textOf('package.json')) as { scripts: Record<string, string> }

/** Runs the script `release` on a machine that can run all parts, unless `changes` replaces one of the fake programs. */
async function release(changes: Record<string, string> = {}, command = scripts.release!) {
  const cwd = temporary()
  for (const name of ['bin', 'scripts']) mkdirSync(join(cwd, name))
  cpSync(join(root, 'scripts/test-release.sh'), join(cwd, 'scripts/test-release.sh'))
  const programs = {
    'bin/npm': 'echo "call $TEST_SIZE $2 ${TEST_SUITE:-}$TEST_CASES"',
    'bin/node': 'echo "node $1"',
    'bin/id': 'echo 0',
    'bin/uname': 'echo x86_64',
    'bin/findmnt': 'echo /sys/fs/cgroup',
    'bin/git': 'echo false',
    'bin/apt-get': '',
    'bin/micromamba': '',
    'scripts/install-peers.sh': '',
    'scripts/can-net.sh': '',
    'scripts/package.sh': 'echo packaged',
    ...changes,
  }
  for (const [path, text] of Object.entries(programs))
    writeFileSync(join(cwd, path), `#!/bin/sh\n${text}\n`, { mode: 0o755 })
  const env = { PATH: `${join(cwd, 'bin')}:${process.env.PATH}`, TEST_SIZE: 'short', TEST_SUITE: 'ui', TEST_CASES: '1' }
  const { code, out, err } = await run('sh', ['-c', command], { cwd, env })
  const calls = [...out.matchAll(/^call (\S*) (\S+) (.*)$/gm)].map(([, size, script, suite]) => ({
    size: size!,
    script: script!,
    suite: suite!,
  }))
  return { code, out, err, calls }
}

/** The suite that a script of package.json selects by a variable or by a folder. */
function suiteOfScript(name: string): string | undefined {
  const [, variable, folder] = /TEST_SUITE=(\w+)|vitest run .*(test\/[\w/]+)/.exec(scripts[name]!) ?? []
  return variable ?? (folder && suiteOf(folder))
}

test('a release runs each suite with each tag, and each script of tests, before it builds the packages', async () => {
  const { code, out, calls } = await release()
  expect([code, out.endsWith('packaged\n'), out.includes('SKIPPED')]).toEqual([0, true, false])
  expect(out).toContain('node bench/tiny.mjs\n')
  for (const [tag, sizes] of Object.entries(tagSizes)) {
    const gated = calls.filter(({ size }) => sizes.includes(size)).map((one) => one.suite || suiteOfScript(one.script))
    expect(gated.filter(Boolean).sort(), tag).toEqual(suiteNames.toSorted())
  }
  const called = new Set(['test:release', ...calls.map(({ script }) => script)])
  // .ci/run is the gate of `test:plugins`.
  expect(textOf('.ci/run')).toContain(` ${scripts['test:plugins']} `)
  const others = Object.keys(scripts).filter((name) => /^test:(?!plugins$)/.test(name) && !called.has(name))
  for (const name of others) expect(suiteNames, name).toContain(suiteOfScript(name))
})

test('a failed part lets the others run, and prevents the packages', async () => {
  const { code, out } = await release({ 'bin/npm': '[ "${TEST_SUITE:-}" != long ]' })
  expect(code).toBe(1)
  expect(out).toMatch(/^FAILED: long .*\npassed: peers$/m)
  expect(out).not.toContain('packaged')
})

test.each([
  [{ 'scripts/can-net.sh': 'echo no bridge; exit 1' }, [/^net, .*no bridge/]],
  [{ 'bin/findmnt': 'exit 1' }, [/^platforms, .*cgroup v2/]],
  [{ 'bin/git': 'echo true' }, [/^the upgrades .*git history/, /^platforms, .*git history/]],
  [
    { 'bin/id': 'echo 1000', 'scripts/install-peers.sh': '[ "$1" != replica ]' },
    [/^replica, .*install-peers.sh replica/, /^platforms, .*root/],
  ],
])('the summary says what the machine cannot run: %j', async (changes, reasons) => {
  const { code, out } = await release(changes)
  expect(code).toBe(0)
  const skipped = [...out.matchAll(/^SKIPPED: (.*)/gm)].map(([, text]) => text)
  expect(skipped).toEqual(reasons.map((reason) => expect.stringMatching(reason) as string))
})

test('an unknown part is refused before any test runs', async () => {
  const { code, err, calls } = await release({}, 'bash scripts/test-release.sh core nett')
  expect([code, err, calls]).toEqual([2, expect.stringContaining('not "nett"'), []])
})

test('the workflow runs all parts before its other jobs', async () => {
  interface Job {
    needs?: string
    strategy?: { matrix: { part: string[] } }
    steps: { run?: string }[]
  }
  const { jobs } = parse(textOf('.github/workflows/release.yml')) as { jobs: Record<string, Job> }
  const parts = [...(await release()).out.matchAll(/^passed: (.*)/gm)].map(([, part]) => part)
  expect(jobs.test!.strategy!.matrix.part).toEqual(parts)
  expect(jobs.test!.steps.at(-1)).toEqual({ run: 'npm run test:release -- ${{ matrix.part }}' })
  expect(Object.keys(jobs).filter((name) => jobs[name]!.needs === undefined)).toEqual(['test'])
})

const testFiles = readdirSync(join(root, 'test'), { recursive: true, encoding: 'utf8' })
  .filter((name) => name.endsWith('.test.ts'))
  .map((name) => `test/${name}`)
  .sort()

/** The files that Vitest would run. */
async function listed(size: string, suites: string, ...filters: string[]): Promise<string[]> {
  const args = ['node_modules/vitest/vitest.mjs', 'list', ...filters, '--filesOnly']
  const { code, out, err } = await run(process.execPath, args, { env: { TEST_SIZE: size, TEST_SUITE: suites } })
  expect(code, err).toBe(0)
  return [...out.matchAll(/test\/\S+\.test\.ts/g)].map(([file]) => file).sort()
}

test('the size of .ci/run leaves out only the files with the tag full', async () => {
  const size = /^export TEST_SIZE=(\w+)/m.exec(textOf('.ci/run'))![1]!
  expect(tagSizes.slow).toContain(size)
  expect(await listed(size, suiteNames.join())).toEqual(testFiles.filter((file) => !hasMark(file, 'full')))
})

test('npm test runs unit tests, all clauses of the standard, the smoke tests and the lists', async () => {
  const files = await listed('short', 'core')
  expect(files.filter((file) => !isFast(file))).toEqual([])
  expect(files).toEqual(
    expect.arrayContaining(['test/routing/tree.test.ts', 'test/system/smoke.test.ts', ...listTests]),
  )
  expect(files).toEqual(expect.arrayContaining(testFiles.filter((file) => file.startsWith('test/conformance/'))))
})

test('a named folder also runs its slow files, and selects the suite that it belongs to', async () => {
  const expected = testFiles.filter(
    (file) =>
      file.startsWith('test/system/interop/stomp/') || (file.startsWith('test/clients/') && suiteOf(file) === 'core'),
  )
  expect(await listed('short', 'core', 'test/system/interop/stomp', './test/clients/')).toEqual(expected)
})

test.each([
  ['test/routing/tree.test.ts', true],
  ['test/cli/users-csv.test.ts', false],
  ['test/protocols/kafka/records.test.ts', false],
  ['test/system/process/start.test.ts', false],
  ['test/sim/sim.test.ts', false],
])('%s is fast: %s', (file, expected) => {
  expect([testFiles.includes(file), isFast(file)]).toEqual([true, expected])
})

test('the modules that start a whole node exist', () => {
  expect(wholeNodes.filter((file) => !existsSync(join(root, file)))).toEqual([])
})
