import { expect, test } from 'vitest'
import { startPostgres } from '../postgres/server.ts'
import { pages } from '../../support/markdown.ts'
import { OperatorGuide } from '../../support/operator-guide.ts'

test('the guide to PostgreSQL stores its row, and the preview stores none', async () => {
  const page = pages().find(({ name }) => name === 'docs/guides/postgresql.md')!
  const postgres = await startPostgres()
  await postgres.query(page.examples.find(({ language }) => language === 'sql')!.text)
  await new OperatorGuide().follow(page.name, (text) => text.replace(/postgres:\/\/\S+/, postgres.url))
  await expect
    .poll(() => postgres.query('select device, temperature from readings'))
    .toEqual([{ device: 'meter-1', temperature: 21.5 }])
})
