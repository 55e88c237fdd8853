import { expect, test } from 'vitest'
import { configSchema } from '../../../src/node/config/schema.ts'
import { needsRestart } from '../../../src/node/config/settings.ts'

test('each section that the reference says needs a restart is reported so by a reload', () => {
  const sections = Object.entries(configSchema().properties!)
    .filter(([, { description }]) => description?.includes('Changes require a restart'))
    .map(([name]) => name)
  expect(sections).toContain('store')
  expect(sections.filter((name) => !needsRestart(`${name}.key`))).toEqual([])
})
