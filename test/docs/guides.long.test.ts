import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { receiver } from '../support/http-outputs.ts'
import { OperatorGuide } from '../support/operator-guide.ts'
import { root } from '../support/program.ts'

for (const [page, tags] of [
  ['docs/guides/persistent-sessions.md', ['full']],
  ['docs/guides/retained-messages.md', ['full']],
  ['docs/guides/last-will.md', ['full']],
  ['docs/guides/shared-subscriptions.md', ['full']],
  ['docs/guides/delayed-messages.md', ['full']],
  ['docs/guides/queues.md', ['full']],
  ['docs/guides/streams.md', ['full']],
  ['docs/guides/bridges.md', ['full']],
  ['docs/guides/dashboard.md', ['full']],
  ['docs/guides/desired-state.md', []],
  ['docs/guides/authentication.md', []],
  ['docs/guides/tenants.md', []],
  ['docs/guides/topic-rewriting.md', []],
  ['docs/guides/api-tokens.md', []],
] as const)
  test(`${page} works as printed`, { tags: [...tags] }, () =>
    new OperatorGuide().follow(page, (text) => text.replaceAll('PASSWORD', "'a password'")),
  )

// test/system/postgres/log-ins.test.ts runs its example with a database.
test('the guide to EMQX works as printed', async () => {
  const page = 'docs/guides/emqx.md'
  const guide = new OperatorGuide()
  const text = readFileSync(join(root, page), 'utf8')
  writeFileSync(join(guide.folder, 'users.csv'), /```csv\n([^`]*)```/.exec(text)![1]!)
  writeFileSync(join(guide.folder, 'acl.conf'), /```erlang\n([^`]*)```/.exec(text)![1]!)
  await guide.follow(page)
})

test('the webhook of the guide gets a signed request', async () => {
  const { url, requests } = await receiver()
  await new OperatorGuide().follow('docs/guides/data-integration.md', (text) =>
    text.replace(/https:\/\/example[^']*/, url),
  )
  await expect.poll(() => requests).toHaveLength(1)
  const { headers, body } = requests[0]!
  expect(headers['webhook-signature']).toMatch(/^v1,/)
  expect(JSON.parse(String(body))).toMatchObject({
    topic: 'devices/meter-1/status',
    encoding: 'json',
    payload: { battery: 3 },
  })
})
