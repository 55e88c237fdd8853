import { expect, test } from 'vitest'
import { receiver } from './support/http-outputs.ts'
import { OperatorGuide } from './support/operator-guide.ts'

for (const [page, tags] of [
  ['docs/guides/publish-subscribe.md', []],
  ['docs/guides/delayed-messages.md', ['full']],
  ['docs/guides/queues.md', []],
  ['docs/guides/streams.md', ['full']],
  ['docs/guides/partitions.md', ['full']],
  ['docs/guides/transactions.md', ['full']],
  ['docs/guides/bridges.md', ['full']],
  ['docs/guides/dashboard.md', ['full']],
  ['docs/guides/device-import.md', ['full']],
  ['docs/guides/bans.md', []],
  ['docs/guides/tenants.md', []],
] as const)
  test(`${page} works as printed`, { tags: [...tags] }, () =>
    new OperatorGuide().follow(page, (text) => text.replaceAll('PASSWORD', "'a password'")),
  )

// test/process/install.long.test.ts installs the package.
test('the quick start works after the installation', () =>
  new OperatorGuide().follow('docs/guides/quick-start.md', (text) => text.replace(/```sh\nnpm [^`]*```/, '')))

test('the webhook of the guide gets a signed request', async () => {
  const { url, requests } = await receiver()
  await new OperatorGuide().follow('docs/guides/webhooks.md', (text) => text.replace(/https:\/\/example[^']*/, url))
  await expect.poll(() => requests).toHaveLength(1)
  const { headers, body } = requests[0]!
  expect(headers['webhook-signature']).toMatch(/^v1,/)
  expect(JSON.parse(String(body))).toMatchObject({ topic: 'alarm/7', encoding: 'json', payload: { level: 3 } })
})
