import { test } from 'vitest'
import { OperatorGuide } from '../support/operator-guide.ts'

const slow = { timeout: 180_000 }

test('the cluster guide works as printed, with the other machine on loopback', { ...slow, tags: ['full'] }, () =>
  new OperatorGuide().follow('docs/guides/cluster.md', (text) =>
    text
      .replace(/^godwit cluster token .*/m, 'TOKEN=$($&)')
      .replace(' TOKEN ', ' "$TOKEN" --listen tcp://127.0.0.1:0 ')
      .replace('10.0.0.1:7001', '127.0.0.1:7001')
      .replace('10.0.0.4:7001', '127.0.0.1:0'),
  ),
)

test('the requests in the reference of the admin API succeed', slow, () => {
  const config = '```yaml\n# godwit.yaml\nadmin: { listen: 127.0.0.1:18083 }\nauth: { stored: true }\n```\n'
  const addPump =
    "printf 'name,password,groups\\npump-1,secret-1,pumps\\n' > pumps.csv\ngodwit users import pumps.csv --stored"
  const start = `${config}\`\`\`sh\ngodwit start\n${addPump}\n\`\`\`\n`
  // `npx` would download its program. test/system/interop/openapi-typescript.test.ts runs an installed one.
  return new OperatorGuide().follow(
    'docs/reference/rest-api.md',
    (text) => start + text.replaceAll('curl ', 'curl --fail ').replace(/```sh\nnpx openapi-typescript .*\n```/, ''),
  )
})
