import { cpSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { parse } from 'yaml'
import { Program, root, temporary } from '../support/program.ts'
import { suiteNames } from '../support/suites.ts'

// .ci/run runs with fake programs, which print their calls and copy a prepared report.

function reportWith(status: string): string {
  const testResults = [1, 2, 3, 4].map((seconds) => ({
    name: `test/${seconds}.test.ts`,
    startTime: 0,
    endTime: seconds * 1000,
    assertionResults: [{ fullName: 'a door opens', status: seconds === 1 ? status : 'passed' }],
  }))
  const numPassedTests = status === 'passed' ? 4 : 3
  return JSON.stringify({ numPassedTests, numPendingTests: 0, numTodoTests: 0, testResults })
}

/** @param behaviour branches of a shell `case` for the first two arguments of a fake program */
function ci(parts: readonly string[], behaviour = ''): Program {
  const cwd = temporary()
  for (const path of ['.ci/run', 'scripts/counts.mjs']) cpSync(join(root, path), join(cwd, path))
  for (const status of ['passed', 'failed']) writeFileSync(join(cwd, status), reportWith(status))
  const fake = `#!/bin/sh
    echo "call $0 $* threads=$GODWIT_THREADS suite=$TEST_SUITE store=$TEST_STORE"
    report=$TEST_REPORT
    for word; do case $word in --outputFile.json=*) report=\${word#*=} ;; esac; done
    [ -z "$report" ] || cp passed "$report"
    case "$1 $2" in ${behaviour} esac`
  mkdirSync(join(cwd, 'bin'))
  const scripts = ['install-peers', 'can-net', 'test-node-engine', 'test-plugins'].map((name) => `scripts/${name}.sh`)
  for (const path of ['bin/npm', 'bin/npx', ...scripts]) writeFileSync(join(cwd, path), fake, { mode: 0o755 })
  const env = { PATH: `${join(cwd, 'bin')}:${process.env.PATH}`, TEST_REPORT: '' }
  return new Program('bash', ['.ci/run', ...parts], { cwd, env, group: true })
}

const stepsIn = (out: string): string[] => [...out.matchAll(/^── (\S+): passed/gm)].map(([, name]) => name!)

test('runs each suite except platforms, the static checks before the core tests, and the standard on disk and with threads', async () => {
  const { code, out } = await ci([]).ended()
  expect([code, out.split('\n').at(-2)]).toEqual([0, '34 passed, 0 failed'])
  const called = [...out.matchAll(/call .*npm (?:run )?test(?::(\w+))? .*suite=(\S*)/g)]
  const gated = called.flatMap(([, script = 'core', listed]) => (listed ? listed.split(',') : script))
  expect(gated.sort()).toEqual(suiteNames.filter((name) => name !== 'platforms').sort())
  expect(out).toMatch(/── static: passed[^]*── core: nice/)
  expect(out.match(/^.*store=disk$/gm)).toEqual([expect.stringContaining('vitest run test/conformance/ ')])
  expect(out).toMatch(/vitest run test\/conformance\/ .* threads=1 /)
  expect(out.match(/\d+(?= s {2}\[)/g)?.join('')).toBe('44444444333333332222')
})

test.each([
  { parts: ['static'], steps: ['static'] },
  { parts: ['ui', 'disk', 'long'], steps: ['disk', 'long,ui'] },
])('runs only the parts $parts', async ({ parts, steps }) => {
  const { code, out } = await ci(parts).ended()
  expect([code, stepsIn(out)]).toEqual([0, ['install', ...steps]])
})

test.each(['nett', 'static core', ''])('refuses the part "%s" before anything runs', async (part) => {
  const { code, out, err } = await ci(['core', part]).ended()
  expect([code, out, err]).toEqual([2, '', expect.stringContaining(`prove, not "${part}"`)])
})

test.each([
  ['"ci ") exit 1', '[install] exit code 1', 0],
  ['"run ok") exit 3', '[static] exit code 3', 8],
  ['"test --") cp failed "$report"; exit 1', '[core] test/1.test.ts: a door opens', 8],
  ['"test --") : >"$report"', '[core] no report', 5],
  ['"run test:replica") exit 1', '[replica] exit code 1', 9],
])('names a failure at the end: %s', async (behaviour, failure, passed) => {
  const { code, out } = await ci(['static', 'core', 'replica'], `${behaviour} ;;`).ended()
  const end = [expect.stringContaining(`FAILED ${failure}`), `${passed} passed, 1 failed`]
  expect([code, out.split('\n').slice(-3, -1)]).toEqual([1, end])
})

test('shows a failed test while its step runs, also after much output', async () => {
  const { out } = ci(['replica'], '"run test:replica") seq 2000; echo " × a door opens"; sleep 600 ;;')
  expect(await out.until('[replica]  × a door opens')).not.toContain('[replica] 1600')
})

const textOf = (name: string): string => readFileSync(join(root, name), 'utf8')

test('the workflow for pull requests has a job for each part', () => {
  const parts = /^all=\((.*)\)$/m.exec(textOf('.ci/run'))![1]!.split(' ')
  expect(parse(textOf('.github/workflows/ci.yml'))).toHaveProperty('jobs.test.strategy.matrix.part', parts)
})

test('Dependabot watches the default base image of deploy/Dockerfile', () => {
  const watched = /^FROM (.+)/m.exec(textOf('.github/base-image/Dockerfile'))![1]!
  expect(textOf('deploy/Dockerfile').split('\n')).toContain(`ARG BASE=${watched}`)
})
