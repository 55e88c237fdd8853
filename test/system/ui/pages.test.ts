// @run first
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { configuration, device, keepPublishing, populate, startBroker } from './broker.ts'
import { Dashboard, press, rows, shows, submit, useBrowser } from './browser.ts'

useBrowser()

async function start() {
  const broker = await startBroker()
  const [gateway, ui] = await Promise.all([populate(broker.url), Dashboard.open(broker.data)])
  return { ...broker, gateway, ui }
}

test('overview and clients: figures, alarms, pages, sort, search, disconnect, details and why', async () => {
  const { ui, url } = await start()
  await shows(ui.main, /Connected clients 3 .*1 dead letter waits .*Kept as dead letters 1 .*Dropped 0 /)
  await shows(ui.card('Active alarms'), /1 new dead letter for client billing \(queue full\), 1 waiting What to do:/)
  for (let count = 0; count < 4; count++) await device(url, 'twin')
  await shows(ui.card('Active alarms'), 'twin was taken over')

  const sensors = []
  for (let number = 10; number < 35; number++) sensors.push(await device(url, `sensor-${number}`))
  await ui.follow('Clients')
  await shows(ui.main, 'Page 1 · 31 in total')
  await press(ui.main, 'Next')
  await shows(rows(ui.main), /^sensor-30 /)
  await press(ui.main, 'Queued')
  await shows(rows(ui.main), /^billing offline/)
  await submit(ui.main, 'Search', { 'Client ID': 'or-10' })
  await shows(rows(ui.main).getByRole('link'), /^sensor-10$/)
  await ui.act(ui.main, 'Disconnect', 'sensor-10 was disconnected.')
  const [first, second] = sensors
  await expect.poll(() => [first!.connected, second!.connected]).toEqual([false, true])
  await ui.follow('sensor-10')
  await shows(ui.card('Last disconnects'), 'administrative action')

  // The page has kept its search.
  await ui.follow('Clients')
  await submit(ui.main, 'Search', { 'Client ID': 'archiver' })
  await ui.follow('archiver')
  await shows(ui.card('Subscriptions'), 'doors/#')
  await shows(ui.card('In-flight and queued messages'), /in flight doors\/north open .* queued doors\/north closed/)
  await submit(ui.main, 'Explain', { Topic: 'windows/north' })
  await shows(ui.main, /no: .* subscriptions no /)
  await ui.follow('Clients')
  await submit(ui.card('Sessions'), 'Search', { 'Client ID': 'tw*' })
  await ui.follow('twin')
  await shows(ui.card('Takeovers and other events'), 'taken over twin')
})

test('topics and diagnostics: tree, subscribers, trace, slow subscribers and events', async () => {
  const { ui, gateway } = await start()
  await gateway.publishAsync('/rooted', 'below the empty level', { qos: 1, retain: true })
  for (let number = 10; number <= 60; number++) await gateway.publishAsync(`wide/n${number}`, 'x', { retain: true })
  keepPublishing(gateway)
  await ui.follow('Topics')
  await ui.expand('', 'rooted')
  await ui.expand('plant', 'line-1')
  await ui.expand('plant/line-1', 'valve')
  await ui.expand('wide', 'n59')
  await press(ui.main, 'Next')
  await shows(ui.main, /rooted below the empty level.* wide [\d. ]+ n60 x retained/)
  await shows(ui.main, /temperature \{"celsius":21.5\} [\d:]+ 1 [1-9]/)
  await ui.follow('valve')
  await shows(ui.main, /open .* Subscribers .* control-room online plant\/# allowed/)

  await ui.follow('Diagnostics')
  await shows(ui.card('Slow subscribers'), /archiver .* 1 of 1 2/)
  const trace = ui.card('Trace')
  await trace.getByLabel('Kind').selectOption('topic')
  await trace.getByLabel('Payloads').check()
  await submit(trace, 'Start trace', { 'Client ID, topic filter or address': 'plant/alarm' })
  await shows(trace, 'Recording.')
  await gateway.publishAsync('plant/alarm', 'too hot', { qos: 1 })
  await shows(trace, /sent control-room .*PUBLISH gateway plant\/alarm .*too hot/)
  await press(trace, 'Stop')
  await shows(trace, 'The trace has ended.')
  await ui.card('Events').getByLabel('Type').selectOption('dead-letter')
  await submit(ui.card('Events'), 'Filter', { 'Client ID': 'billing' })
  await shows(rows(ui.card('Events')).last(), 'dead letter billing')
})

test('queues, streams and dead letters: contents, replay and offsets', { tags: ['full'] }, async () => {
  const { ui, url } = await start()
  await ui.follow('Dead letters')
  const letters = ui.card('Dead letters')
  await shows(letters, '{"order":6}')
  // The queue is still full, so the letter must stay.
  ui.expectedErrors = /status of 503.*queue\/add/
  await ui.act(letters, 'Replay', 'the queue is full')
  const billing = await device(url, 'billing')
  await expect.poll(() => billing.payloads).toHaveLength(5)
  await ui.act(letters, 'Replay', 'The message was sent to billing.')
  await expect.poll(() => billing.payloads.at(-1)).toBe('{"order":6}')
  await shows(letters, 'No dead letters.')

  const worker = await device(url, 'worker', '$queue/jobs', {
    customHandleAcks: (_topic, _payload, _packet, done) => done(0x80),
  })
  await shows(rows(letters), /worker worker \$queue\/jobs/)
  expect(await letters.getByRole('link', { name: '$queue/jobs' }).getAttribute('href')).toBe('#/queue?name=jobs')
  await worker.endAsync()
  await ui.follow('Queues and streams', '1 letter')
  await ui.inspect('job-letters', /1 of them for \$queue\/jobs.*photo-17.png/)
  await ui.act(letters, 'Replay', 'The message was sent to $queue/jobs.')
  await shows(letters, 'No dead letter matches.')
  expect(await letters.getByLabel('Queue or output').inputValue()).toBe('$queue/jobs')
  await ui.follow('Queues and streams', 'jobs')
  await shows(ui.card('Summary'), 'Dead letters 0 letters')
  await shows(ui.card('Messages'), 'jobs/resize photo-17.png')

  await ui.follow('Queues and streams', 'history')
  await shows(ui.card('Messages'), /locked .* closed .* open/)
  const messages = ui.card('Messages')
  const payloads = rows(messages).locator('[data-label=Payload]')
  await submit(messages, 'Search', { 'Topic filter': 'doors/south' })
  await shows(messages, 'No message matches.')
  await submit(messages, 'Search', { 'Topic filter': 'doors/+', Publisher: 'gateway', Condition: 'text == "closed"' })
  await shows(payloads, /^closed$/)
  await ui.inspect('stream-search', 'closed gateway')
  await submit(messages, 'Search', { Condition: 'payload.order == 17' })
  await shows(messages, /Omitted: 3 messages that could not be evaluated: .*No message matches/)
  await submit(messages, 'Search', { Condition: '', Until: '2020-01-01T00:00' })
  await shows(messages, /Search No message matches/)
  await submit(messages, 'Search', { Since: '2020-01-01T00:00', Until: '' })
  await shows(payloads, /^locked closed open$/)
  await ui.act(ui.main, 'Set offset', 'audit resumes at offset 2.', { Position: '2' })
  await shows(ui.card('Consumer groups'), 'audit 0 2 1')
  const late = await device(url, 'late', 'doors/#')
  await ui.act(ui.main, 'Replay', 'Replayed 3 messages to late.', { 'Client ID': 'late' })
  await expect.poll(() => late.payloads).toEqual(['open', 'closed', 'locked'])
})

test(
  'a degraded output shows its reason and a missing field, and links to a search of its dead letters',
  { tags: ['full'] },
  async () => {
    const { ui, gateway, folder } = await start()
    writeFileSync(join(folder, 'godwit.yaml'), configuration.replace('levels[1]', 'payload.nmae'))
    await ui.follow('Configuration')
    await ui.act(ui.main, 'Reload', 'Reloaded')
    for (let count = 0; count < 12; count++)
      await gateway.publishAsync(`doors/${count < 2 ? 'south' : 'north'}`, '{"name":"<b>"}', { qos: 1 })
    await ui.follow('Outputs')
    await shows(rows(ui.main), /^archive degraded most messages cannot be converted.* 12 letters$/)
    await ui.follow('archive')
    await ui.inspect('output-degraded', /Missing fields .* payload.nmae no recent message 12/)
    await ui.follow('12 letters')
    await expect.poll(() => rows(ui.main).count()).toBe(12)
    await submit(ui.main, 'Search', { 'Topic filter': 'doors/south', Since: '2020-01-31T14:00' })
    await expect.poll(() => rows(ui.main).count()).toBe(2)
    await ui.inspect('dead-letters', 'a field is missing')
    // The dialog begins with the filters of the search.
    await ui.act(ui.main, 'Remove in bulk', '2 dead letters removed.')
    await shows(ui.main, 'No dead letter matches.')
    await ui.follow('Outputs')
    await shows(rows(ui.main), / 10 letters$/)
  },
)

test('outputs: lag, pause, resume, rewind, and deleting a removed one', { tags: ['full'] }, async () => {
  const { ui, url, gateway, folder } = await start()
  await ui.follow('Outputs')
  await shows(rows(ui.main), /^archive running – topic .* 0 – 3 0 letters$/)
  const reader = await device(url, 'reader', 'archive/#')
  await ui.follow('archive')
  await ui.act(ui.main, 'Pause', 'archive was paused.')
  await gateway.publishAsync('doors/north', 'forced', { qos: 1 })
  await ui.act(ui.main, 'Rewind', 'archive resumes at offset 0.', { Position: '2020-01-31 14:00' })
  await ui.act(ui.main, 'Rewind', 'archive resumes at offset 2. It has skipped 2 unsent messages.', { Position: '2' })
  await shows(ui.card('Summary'), /State paused .* Lag 2 messages/)
  await ui.act(ui.main, 'Resume', 'archive was resumed.')
  await expect.poll(() => reader.payloads, { timeout: 30_000 }).toEqual(['locked', 'forced'])

  await ui.act(ui.main, 'Pause', 'archive was paused.')
  await gateway.publishAsync('doors/north', 'open', { qos: 1 })
  writeFileSync(join(folder, 'godwit.yaml'), configuration.replace(/^outputs:\n.*\n/m, ''))
  await ui.follow('Configuration')
  await ui.act(ui.main, 'Reload', 'Reloaded')
  await ui.follow('Outputs', 'archive')
  ui.expectedErrors = /status of 404.*outputs\/archive/
  await ui.act(ui.main, 'Delete', 'archive was deleted with 1 unsent message.')
  await shows(ui.main, 'Add one to outputs or bridges')
})

test('users, rule test, configuration and reload', { tags: ['full'] }, async () => {
  const { ui, folder } = await start()
  await ui.follow('Users and permissions')
  await shows(ui.card('Users'), 'ann guests')
  await shows(ui.card('Rules'), /deny .*guests/)
  await submit(ui.card('Test ACL rules'), 'Test', { User: 'ann', 'Topic or filter': 'plant/1/valve' })
  await shows(ui.card('Test ACL rules'), /Denied\..*plant\/\+\/valve/)
  await submit(ui.card('Test ACL rules'), 'Test', { 'Topic or filter': 'plant/1/lamp' })
  await shows(ui.card('Test ACL rules'), 'Allowed.')

  await ui.follow('Configuration')
  await ui.page.getByLabel('Search', { exact: true }).fill('limits.queuemessages')
  await shows(rows(ui.card('Settings in use')), /limits.queueMessages 5 godwit.yaml:\d+ \w+ /)
  await ui.page.getByLabel('Search', { exact: true }).fill('limits.retainedBytes')
  await shows(rows(ui.card('Settings in use')), /limits.retainedBytes [\d.]+ [KMG]iB default \w+ /)
  ui.expectedErrors = /status of 4.*config\/reload/
  writeFileSync(join(folder, 'godwit.yaml'), `${configuration}mistake: 1\n`)
  await press(ui.main, 'Reload')
  await shows(ui.page.getByRole('dialog').getByRole('alert'), 'mistake')
  await press(ui.page.getByRole('dialog'), 'Cancel')
  writeFileSync(join(folder, 'godwit.yaml'), configuration.replace('plant/+/valve', 'plant/+/pump'))
  await press(ui.main, 'Preview changes')
  await shows(ui.card('Changes'), 'plant/+/pump')
  await ui.act(ui.main, 'Reload', 'Reloaded: 1 setting changed')
  await ui.follow('Users and permissions')
  await shows(ui.card('Rules'), 'plant/+/pump')
})

test(
  'test client: log in, publish and receive; markup and terminal codes stay text on all pages',
  { tags: ['full'] },
  async () => {
    const { ui, url } = await start()
    const name = '<img src=x onerror=alert(1)>&?%"\u202e'
    const text = '<img src=x onerror=alert(1)>&?%"\\u202e'
    const isHarmless = async (card: string, expected = text): Promise<void> => {
      await shows(ui.card(card), expected)
      expect(await ui.page.locator('img').count()).toBe(0)
      for (const code of '\u001b\u202e') expect(await ui.main.textContent()).not.toContain(code)
    }
    // The broker refuses terminal codes in names, so only payloads can have them.
    await expect(device(url, '\u001b[31m')).rejects.toThrow('refused')
    const other = await device(url, name, `${name}/#`)
    await other.subscribeAsync('from/browser')
    const loaded = () =>
      ui.page.evaluate(() =>
        performance
          .getEntriesByType('resource')
          .map(({ name }) => name)
          .join(),
      )
    expect(await loaded()).not.toContain('assets/mqtt')
    await ui.follow('Test client')
    await submit(ui.main, 'Connect', { User: 'ann', Password: 'wrong' })
    await shows(ui.page.getByRole('alert'), /refused/)
    await submit(ui.main, 'Connect', { Password: 'correct horse' })
    await submit(ui.main, 'Subscribe', { 'Topic filter': '+' })
    await shows(ui.card('Subscribe'), 'Unsubscribe')
    expect(await loaded()).toContain('assets/mqtt')
    await submit(ui.main, 'Publish', { Topic: 'from/browser', Payload: 'héllo' })
    await expect.poll(() => other.payloads).toEqual(['héllo'])
    await shows(ui.card('Publish'), 'Published to from/browser')
    await submit(ui.main, 'Publish', { Topic: 'plant/1/valve' })
    await shows(ui.page.getByRole('alert'), /not authorized/i)
    await other.publishAsync('binary', Buffer.from([255, 0]))
    await other.publishAsync(name, `${name}\u001b[31m`, { qos: 1, retain: true })
    await isHarmless('Received messages', `${text} ${text}\\u001b[31m`)
    await shows(ui.main, 'binary hex ff 00')

    await ui.follow('Topics')
    await isHarmless('Topic tree', `${text} ${text}\\u001b[31m`)
    await ui.follow(text)
    await isHarmless('Subscribers')
    await ui.follow(text)
    await isHarmless('Subscriptions')
    await ui.act(ui.main, 'Disconnect', `${text} was disconnected.`)
    await ui.follow('Clients')
    await isHarmless('Sessions')
    await ui.follow('Diagnostics')
    await isHarmless('Events')
    await shows(ui.card('Events'), 'connected dashboard-')
  },
)

test(
  'keyboard, theme, log-out, a used link, a token with the scope read, and a stopped broker',
  { tags: ['full'] },
  async () => {
    const { ui, folder, program } = await start()
    const { page } = ui
    expect(page.url()).not.toContain('login=')
    expect(await page.context().cookies()).toMatchObject([{ httpOnly: true, sameSite: 'Strict' }])
    await page.getByRole('link', { name: 'Clients' }).press('Enter')
    await shows(page.locator('h1:focus'), 'Clients')
    for (const key of ['Tab', 'Tab', 'Tab', ...'gate', 'Enter']) await page.keyboard.press(key)
    await shows(rows(ui.main), /^gateway/)
    await page.getByRole('button', { name: 'Disconnect', exact: true }).press('Enter')
    await shows(page.locator(':focus'), 'Cancel')
    await page.keyboard.press('Escape')
    await shows(page.locator('td :focus'), 'Disconnect')
    await press(page.getByRole('banner'), 'Theme: auto')
    await page.reload()
    await shows(ui.main, 'gateway online')
    expect(await page.evaluate('getComputedStyle(document.body).colorScheme')).toBe('dark')

    ui.expectedErrors = /status of 401|net::ERR_/
    await press(page.getByRole('banner'), 'Log out')
    await shows(ui.main, 'Log in')
    await page.goto(ui.link)
    await shows(page.getByRole('alert'), /code|link/)
    await submit(ui.main, 'Log in', { Token: readFileSync(join(folder, 'read-token'), 'utf8').trim() })
    await ui.follow('Clients', 'archiver')
    await shows(ui.card('In-flight and queued messages'), 'doors/north – 1')
    expect(await page.getByRole('button', { name: 'Disconnect', exact: true }).isDisabled()).toBe(true)
    await ui.follow('Configuration')
    await shows(ui.main, 'log in with the admin scope')
    await ui.follow('Topics')
    await shows(ui.main, 'plant')
    await program.kill()
    await shows(ui.main, /Not live.*The broker is not responding/)
  },
)
