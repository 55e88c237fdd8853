import { appendFileSync, readFileSync, writeFileSync } from 'node:fs'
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
  ['docs/guides/authentication.md', []],
  ['docs/guides/tenants.md', []],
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

// test/system/process/install.long.test.ts installs the package.
test('the quick start works after the installation', () =>
  new OperatorGuide().follow('docs/guides/quick-start.md', (text) => text.replace(/```sh\nnpm [^`]*```/, '')))

test('the webhook of the guide gets a signed request', async () => {
  const { url, requests } = await receiver()
  await new OperatorGuide().follow('docs/guides/data-integration.md', (text) =>
    text.replace(/https:\/\/example[^']*/, url),
  )
  await expect.poll(() => requests).toHaveLength(1)
  const { headers, body } = requests[0]!
  expect(headers['webhook-signature']).toMatch(/^v1,/)
  expect(JSON.parse(String(body))).toMatchObject({ topic: 'alarm/7', encoding: 'json', payload: { level: 3 } })
})

test('the guide to devices works as printed, and its webhooks get both events', async () => {
  const page = 'docs/guides/device-registry.md'
  const { url, requests } = await receiver()
  const guide = new OperatorGuide()
  await guide.follow(page)
  const text = readFileSync(join(root, page), 'utf8')
  const [groups, attributes, outputs] = [...text.matchAll(/```yaml\n([^`]*)```/g)].map(([, block]) => block!)
  const settings = groups!.replace('45m', '2s') + attributes!.replace('devices:\n', '')
  appendFileSync(join(guide.folder, 'godwit.yaml'), settings + outputs!.replace(/https:\/\/example[^']*/g, url))
  await guide.type('godwit config reload')
  const events = () => requests.map(({ body }) => JSON.parse(String(body)) as object)
  await expect.poll(events, { timeout: 30_000 }).toMatchObject([{ event: 'silent', id: 'm-1' }])
  const printed = JSON.parse(/```json\n([^`]*)```/.exec(text)![1]!) as object
  expect(Object.keys(events()[0]!)).toEqual(Object.keys(printed))
  await guide.type(/^godwit pub -i m-1 .*/m.exec(text)![0])
  await expect
    .poll(() => events()[1], { timeout: 30_000 })
    .toMatchObject({ event: 'active', attributes: { site: 'north', firmware: '1.2' } })
})

test('the guide to commands works as printed, and its webhook gets the outcomes', { tags: ['full'] }, async () => {
  const page = 'docs/guides/ota-rollouts.md'
  const { url, requests } = await receiver()
  const guide = new OperatorGuide()
  const text = readFileSync(join(root, page), 'utf8')
  // The settings of the later sections are added before the start, which saves a restart.
  const init = /^godwit init .*\n/m.exec(text)![0]
  await guide.type(init.trim())
  const settings = [...text.matchAll(/```yaml\n([^`]*)```/g)].map(([, block]) => block!).join('')
  const file = join(guide.folder, 'godwit.yaml')
  // The guide shows the whole section `admin`, which `init` has written too.
  const initial = readFileSync(file, 'utf8').replace(/^admin:\n.*\n/m, '')
  writeFileSync(file, initial + settings.replace(/https:\/\/example[^']*/, url))
  await guide.follow(page, () => text.replace(init, ''))
  const events = () => requests.map(({ body }) => JSON.parse(String(body)) as { state: string })
  await expect
    .poll(() => events().map(({ state }) => state), { timeout: 30_000 })
    .toEqual(['acknowledged', 'answered', 'cancelled'])
  const printed = JSON.parse(/```json\n([^`]*)```/.exec(text)![1]!) as object
  expect(Object.keys(events()[1]!)).toEqual(Object.keys(printed))
  expect(printed).toEqual({ ...events()[1], command: 'ID', time: '2026-03-01T12:00:00.000Z' })
})
