import { expect, test } from 'vitest'
import { loadConfig } from '../../src/node/config/config.ts'
import { alarmsAt, patient, useClock } from '../admin/alarms/kit.ts'
import { adminNode } from '../admin/node.ts'
import type { TestBroker } from '../support/broker.ts'
import { receiver } from '../support/http-outputs.ts'
import { pages } from '../support/markdown.ts'
import { RawClient } from '../support/raw.ts'

const { examples } = pages().find(({ name }) => name === 'docs/guides/monitoring.md')!
const recipes = examples.find(({ text }) => text.includes('$events/alarm/#'))!.text

/** The broker takes a jump of its clock for a suspension, and needs some ordinary ticks after it. */
const betweenTicks = { ...patient, interval: 1000 }

/** A broker with the outputs of the guide, whose services are mocks that respond with this status. */
async function start(status: number) {
  const service = () => receiver((response) => response.writeHead(status).end())
  const [chat, ntfy] = [await service(), await service()]
  const file = recipes
    .replace('https://chat.example.com', `http://127.0.0.1:${chat.port}`)
    .replace('https://ntfy.example.com', `http://127.0.0.1:${ntfy.port}`)
  const { outputs } = loadConfig({ flags: { config: 'godwit.yaml' }, env: {}, readFile: () => file })
  const { broker } = await adminNode({ config: { outputs } })
  const bodies = () =>
    [chat, ntfy].map(({ requests }) => requests.map(({ body }) => JSON.parse(String(body)) as object))
  return { broker, bodies }
}

async function raiseTakeoverLoop(broker: TestBroker, clientId: string): Promise<void> {
  for (let count = 0; count < 4; count++) await RawClient.connect(broker, 5, { clientId, keepalive: 0 })
}

test(
  'the chat and ntfy get a message when an alarm is raised, and one when it clears',
  { tags: ['slow'] },
  async () => {
    const pass = useClock()
    const { broker, bodies } = await start(200)
    await raiseTakeoverLoop(broker, '<!here> @all')
    await expect.poll(() => bodies().flat(), patient).toHaveLength(2)
    await expect.poll(() => (pass(100), bodies().flat()), betweenTicks).toHaveLength(4)
    const link = `${broker.node.admin}/`
    const matching = (pattern: string) => expect.stringMatching(new RegExp(pattern)) as string
    const ofNtfy = { topic: 'godwit', click: link, priority: 3 }
    expect(bodies()).toEqual([
      [
        { text: matching(`^&lt;!here> @\u200ball .*\nWhat to do: .+\n${link}$`) },
        { text: matching(`^cleared: &lt;!here> .*\n${link}$`) },
      ],
      [
        { ...ofNtfy, title: 'takeover-loop raised on alone', message: matching('^<!here> @all ') },
        { ...ofNtfy, title: 'takeover-loop cleared on alone', message: matching('^cleared: <!here> ') },
      ],
    ])
  },
)

test('outputs that reject every alarm hear only of each other, and come to rest', { tags: ['slow'] }, async () => {
  const pass = useClock()
  const { broker, bodies } = await start(400)
  await raiseTakeoverLoop(broker, 'lamp')
  const textsOf = (at: number): string => JSON.stringify(bodies()[at])
  await expect.poll(() => textsOf(0), patient).toContain('$output/ntfy')
  await expect.poll(() => (pass(200), textsOf(0)), betweenTicks).toMatch(/cleared: [^"]*\$output\/ntfy/)
  await expect.poll(() => textsOf(1), patient).toMatch(/cleared: [^"]*\$output\/chat/)
  // The rejection of those last events has not raised the alarm for dead letters again.
  await expect.poll(() => broker.node.broker.parts.deadLetters.waiting(), patient).toBe(bodies().flat().length)
  expect((await alarmsAt(broker)).filter(({ alarm }) => alarm !== 'output-degraded')).toEqual([])
  expect([textsOf(0).includes('$output/chat'), textsOf(1).includes('$output/ntfy')]).toEqual([false, false])
})
