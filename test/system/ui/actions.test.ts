// @run full
import { expect, test } from 'vitest'
import { device } from './broker.ts'
import { press, rows, shows, submit, useBrowser } from './browser.ts'
import { startFleet } from './fleet.ts'

useBrowser()

test(
  'in a cluster: queues, streams, dead letters, delayed messages and offline sessions',
  { tags: ['full'] },
  async () => {
    const { ui, urls, login, cluster } = await startFleet(
      `limits: { queueMessages: 1 }\ndeadLetters: { filters: ['orders/#'] }\n`,
    )
    const { page } = ui
    const dialog = page.getByRole('dialog')
    const gateway = await device(urls.c, 'gateway', undefined, login)
    const publish = async (topic: string, ...payloads: string[]): Promise<void> => {
      for (const payload of payloads) await gateway.publishAsync(topic, payload, { qos: 1 })
    }
    // The check for an existing name, and requests for what was just deleted.
    ui.expectedErrors = /status of 404|status of 400.*queues\/jobs/

    await ui.follow('Queues and streams')
    await press(ui.main, 'Create queue')
    await submit(dialog, 'Create queue', { Name: 'jobs', 'Topic filter': 'jobs/#', Node: 'b', 'Max size': 'much' })
    await ui.inspect('create-queue', 'Max size: must be')
    await submit(dialog, 'Create queue', { 'Max size': '5M' })
    await shows(page.locator('h1'), /^jobs$/)
    await shows(page.getByRole('navigation', { name: 'Breadcrumb' }), /Queues and streams ?Queue/)
    await publish('jobs/resize', 'first', 'second', 'third')
    await ui.inspect('queue', /Node b .* third .* second .* first/)
    await ui.act(ui.main, 'Settings', 'were saved', { 'When full': 'drop-oldest' }, 'Save')
    await ui.act(ui.main, 'Purge', '3 messages deleted from jobs.')
    const settings = { filter: 'jobs/#', node: 'b', maxBytes: 5 * 2 ** 20, overflow: 'drop-oldest' }
    expect(await cluster.node('c').ask('/v1/queues/jobs')).toMatchObject({ messages: 0, settings })
    await ui.follow('Queues and streams')
    await ui.act(ui.main, 'Create queue', 'The queue jobs already exists.', { Name: 'jobs' })

    await ui.act(ui.main, 'Create stream', 'The stream log was created.', { Name: 'log', 'Topic filter': 'log/#' })
    await publish('log/a', 'one', 'two')
    await ui.act(ui.main, 'Add message', 'was added', { Topic: 'log/b', Payload: 'three' })
    await ui.act(ui.main, 'Add group', 'audit resumes at offset 1.', { Group: 'audit', Position: '1' })
    await ui.act(ui.card('Consumer groups'), 'Delete', 'The group audit was deleted.')
    await ui.act(ui.main, 'Trim', '1 message deleted from log.', { Position: '1' })
    await ui.act(ui.card('Summary'), 'Delete', 'The stream log was deleted with 2 messages.')

    for (const [url, id] of [
      [urls.a, 'till-10'],
      [urls.b, 'till-2'],
      [urls.c, 'till-1'],
    ] as const)
      await (await device(url, id, 'orders/#', login)).endAsync()
    await publish('orders/new', 'kept', 'lost')
    await ui.follow('Dead letters')
    await shows(rows(ui.card('Dead letters')), /(queue full till.*){3}/)
    await ui.act(ui.main, 'Replay in bulk', '0 dead letters replayed. 3 could not be sent')
    await ui.act(ui.main, 'Remove in bulk', '1 dead letter removed.', { Recipient: 'till-2' })

    await ui.follow('Delayed messages')
    await ui.act(ui.main, 'Schedule message', 'in 1h', { Topic: 'lamps/off', Delay: '1h' })
    await publish('$delayed/7200/lamps/on', 'x', 'y')
    await ui.inspect('delayed', /lamps\/off .* lamps\/on .* lamps\/on/)
    await ui.act(rows(ui.main, 'lamps/off'), 'Delete', 'The delayed message was deleted.')
    await ui.act(ui.main, 'Delete in bulk', '2 delayed messages deleted.')

    await ui.follow('Clients')
    await shows(rows(ui.main).getByRole('link'), 'gateway till-1 till-2 till-10')
    await ui.follow('till-2')
    await ui.act(ui.main, 'Purge', '1 queued message deleted.')
    await ui.act(ui.main, 'Delete', 'The session of till-2 was deleted.')
    await press(ui.main, 'Delete offline sessions')
    await shows(dialog, 'This deletes 2 sessions. This discards 2 undelivered messages')
    await page.clock.install()
    await press(dialog, 'Delete offline sessions')
    await shows(page.getByRole('status'), '2 sessions deleted. 2 undelivered messages were discarded')
    await shows(rows(ui.main).getByRole('link'), /^gateway$/)
    await page.mouse.move(0, 0)
    await page.clock.fastForward(6000)
    await shows(page.getByRole('status'), /^$/)
  },
)
