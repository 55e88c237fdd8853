import { closeSync, openSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { isContainerLog } from '../../../src/base/platform/process/container-log.ts'
import { temporary } from '../../support/program.ts'

test.for([
  ['own', true],
  ['other', false],
  ['missing', false],
] as const)('if process 1 writes to the %s file, the output is a container log: %s', ([name, expected]) => {
  const folder = temporary()
  writeFileSync(join(folder, 'other'), '')
  const descriptor = openSync(join(folder, 'own'), 'w')
  onTestFinished(() => closeSync(descriptor))
  expect(isContainerLog(descriptor, join(folder, name))).toBe(expected)
})
