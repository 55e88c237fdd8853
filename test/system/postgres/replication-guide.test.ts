import { test } from 'vitest'
import { OperatorGuide } from '../../support/operator-guide.ts'
import { startPostgres } from './server.ts'

test('the replication guide works as printed', { timeout: 180_000 }, async () => {
  const { url } = await startPostgres()
  await new OperatorGuide().follow('docs/guides/high-availability.md', (text) =>
    text.replace(/^replica: .*/m, `replica: ${url}`),
  )
})
