import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { receiver } from '../support/http-outputs.ts'
import { pages } from '../support/markdown.ts'
import { OperatorGuide } from '../support/operator-guide.ts'
import { root } from '../support/program.ts'

const patient = { timeout: 30_000 }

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
  ['docs/guides/authorization.md', []],
  ['docs/guides/troubleshooting.md', []],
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

test('the guide to monitoring works as printed', () =>
  new OperatorGuide().follow(
    'docs/guides/monitoring.md',
    (text) => `${configBlock('admin: { listen: 127.0.0.1:18083 }')}${text}`,
  ))

test('the guide to the device registry works as printed, and its webhooks receive the event that it shows', async () => {
  const page = 'docs/guides/device-registry.md'
  const { outputs, events, printed } = await webhookOf(page)
  const guide = new OperatorGuide()
  await guide.follow(page, (text) => text.replace('# godwit.yaml\n', `$&${outputs}\n`))
  const config = join(guide.folder, 'godwit.yaml')
  writeFileSync(config, readFileSync(config, 'utf8').replace('45m', '2s'))
  await guide.type('godwit config reload')
  const first = (name: string): object | undefined =>
    events().find(({ event, id }) => event === name && id === 'meter-1')
  await expect.poll(() => first('silent'), patient).toBeDefined()
  const time = expect.any(String) as string
  expect(first('silent')).toEqual({ ...printed, lastMessage: time, time })
  expect(Object.keys(first('silent')!)).toEqual(Object.keys(printed))
  await guide.type('godwit pub -i meter-1 -u meter-1 -P secret-1 -q 1 -t devices/meter-1/telemetry -m 22')
  await expect.poll(() => first('active'), patient).toMatchObject({ attributes: { site: 'north', firmware: '1.2' } })
})

test('the guide to rollouts works as printed, and its webhook receives the event that it shows', async () => {
  const page = 'docs/guides/ota-rollouts.md'
  const { outputs, events, printed } = await webhookOf(page)
  await new OperatorGuide().follow(page, (text) => configBlock(outputs) + text)
  const outcomes = (): string[] => events().map(({ id, status }) => `${String(id)} ${String(status)}`)
  await expect
    .poll(
      () =>
        outcomes()
          .filter((outcome) => /succeeded|not-sent/.test(outcome))
          .toSorted(),
      patient,
    )
    .toEqual(['meter-1 succeeded', 'meter-1 succeeded', 'meter-2 not-sent', 'meter-3 not-sent'])
  expect({ ...events()[1], command: 'ID', time: '2026-03-01T12:00:00.000Z' }).toMatchObject(printed)
})

function configBlock(yaml: string): string {
  return `\`\`\`yaml\n# godwit.yaml\n${yaml}\n\`\`\`\n`
}

/** The outputs of a page with the address of a mock, the events that it has received, and the event that the page shows. */
async function webhookOf(name: string) {
  const { url, requests } = await receiver()
  const { examples } = pages().find((page) => page.name === name)!
  const outputs = examples.find(({ text }) => text.startsWith('outputs:'))!.text
  return {
    outputs: outputs.replace(/https:\/\/example[^']*/g, url),
    events: () => requests.map(({ body }) => JSON.parse(String(body)) as Record<string, unknown>),
    printed: JSON.parse(examples.find(({ language }) => language === 'json')!.text) as object,
  }
}
