import { test } from 'vitest'
import { OperatorGuide } from '../../support/operator-guide.ts'
import { startPostgres } from './server.ts'

test('replicating a single broker works as the guide prints it', { timeout: 180_000 }, async () => {
  const { url } = await startPostgres()
  // three-nodes-guide.test.ts runs the sections for a cluster.
  await new OperatorGuide().follow('docs/guides/high-availability.md', (text) =>
    text
      .split('\n## ')
      .find((section) => section.startsWith('Replicate a single broker\n'))!
      .replace(/^replica: .*/m, `replica: ${url}`),
  )
})
