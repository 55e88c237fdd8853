// node scripts/counts.mjs [--slowest] FILE …: counts the results of tests, and names those that failed. A file is a JSON report of
// Vitest, or NAME.exit with the exit code of a step. A step without a report NAME.json counts as one test.
// The last line is "N passed, N failed"; the exit code is 0 when none failed and at least one ran.
import { readFileSync } from 'node:fs'
import { parse, relative } from 'node:path'
import { parseArgs } from 'node:util'

const slowestFiles = 20
const mostNamedFailures = 100

const { values, positionals } = parseArgs({ options: { slowest: { type: 'boolean' } }, allowPositionals: true })
const total = { passed: 0, other: 0 }
const failures = []
const durations = []

function countReport(step, report) {
  total.passed += report.numPassedTests
  total.other += report.numPendingTests + report.numTodoTests
  for (const { name, status, message, assertionResults, startTime, endTime } of report.testResults) {
    const file = relative('.', name)
    durations.push({ step, file, ms: endTime - startTime })
    const failed = assertionResults.filter((result) => result.status === 'failed')
    for (const { fullName } of failed) failures.push({ step, what: `${file}: ${fullName}` })
    // A file that could not be loaded has no test results.
    if (status === 'failed' && failed.length === 0)
      failures.push({ step, what: `${file}, outside its tests: ${message}` })
  }
}

const exits = positionals.filter((path) => path.endsWith('.exit'))
const reports = positionals.filter((path) => !exits.includes(path))
for (const path of reports) {
  const step = parse(path).name
  try {
    countReport(step, JSON.parse(readFileSync(path, 'utf8')))
  } catch (fault) {
    failures.push({ step, what: `no report: ${fault.message}` })
  }
}
for (const path of exits) {
  const step = parse(path).name
  const code = readFileSync(path, 'utf8').trim()
  if (code === '0' && !reports.some((report) => parse(report).name === step)) total.passed++
  // Vitest also fails for an error that belongs to no test.
  if (code !== '0' && !failures.some((failure) => failure.step === step))
    failures.push({ step, what: code === '' ? 'it did not end' : `exit code ${code}` })
}

if (values.slowest && durations.length > 0) {
  console.error('The slowest files:')
  for (const { step, file, ms } of durations.sort((a, b) => b.ms - a.ms).slice(0, slowestFiles))
    console.error(`${(ms / 1000).toFixed(0).padStart(5)} s  [${step}] ${file}`)
}
if (total.other > 0) console.error(`${total.other} tests were not run`)
for (const { step, what } of failures.slice(-mostNamedFailures)) console.error(`FAILED [${step}] ${what}`)
console.log(`${total.passed} passed, ${failures.length} failed`)
if (failures.length > 0 || total.passed === 0) process.exitCode = 1
