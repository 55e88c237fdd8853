import { test } from 'vitest'
import { OperatorGuide } from '../support/operator-guide.ts'

const slow = { timeout: 180_000 }

for (const [page, tags] of [
  ['docs/guides/authorization.md', []],
  ['docs/guides/backup.md', []],
  ['docs/guides/monitoring.md', ['full']],
  ['docs/guides/troubleshooting.md', ['full']],
] as const)
  test(`${page} works as printed`, { ...slow, tags: [...tags] }, () => new OperatorGuide().follow(page))

test('the cluster guide works as printed, with the other machine on loopback', { ...slow, tags: ['full'] }, () =>
  new OperatorGuide().follow('docs/guides/cluster.md', (text) =>
    text
      .replace(/^godwit cluster token .*/m, 'TOKEN=$($&)')
      .replace(' TOKEN ', ' "$TOKEN" --listen tcp://127.0.0.1:0 ')
      .replace('10.0.0.1:7001', '127.0.0.1:7001')
      .replace('10.0.0.4:7001', '127.0.0.1:0'),
  ),
)

// test/system/process/upgrade.long.test.ts upgrades from the earlier release.
test('the steps of an upgrade keep a message', slow, async () => {
  const guide = new OperatorGuide()
  await guide.type('godwit init --user ann')
  await guide.type('godwit start')
  await guide.type('godwit retained set lamp bright --qos 1')
  await guide.follow('docs/guides/upgrade.md')
  await guide.type('godwit retained get lamp # prints "bright"')
})

test('the requests in the reference of the admin API succeed', slow, () => {
  const config = '```yaml\n# godwit.yaml\nadmin: { listen: 127.0.0.1:18083 }\nauth: { stored: true }\n```\n'
  const addPump =
    "printf 'name,password,groups\\npump-1,secret-1,pumps\\n' > pumps.csv\ngodwit users import pumps.csv --stored"
  const start = `${config}\`\`\`sh\ngodwit start\n${addPump}\n\`\`\`\n`
  return new OperatorGuide().follow(
    'docs/reference/rest-api.md',
    (text) => start + text.replaceAll('curl ', 'curl --fail '),
  )
})
