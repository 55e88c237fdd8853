import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { receiver } from '../../support/http-outputs.ts'
import { startGodwit, temporary } from '../../support/program.ts'
import { device } from './broker.ts'
import { Dashboard, press, rows, shows, submit, useBrowser } from './browser.ts'

useBrowser()

const configuration = `
listeners:
  - { url: 'tcp://127.0.0.1:0', allowAnonymous: true }
  - { url: 'ws://127.0.0.1:0/mqtt', allowAnonymous: true }
admin: { listen: '127.0.0.1:0' }
auth: { stored: true }
queues:
  jobs: { filter: 'jobs/#' }
  mails: { filter: 'mails/#' }
streams:
  log: { filter: 'log/#' }
`

async function start(more = '', folder = temporary()) {
  const data = join(folder, 'data')
  const write = (text: string): void => writeFileSync(join(folder, 'godwit.yaml'), configuration + text)
  write(more)
  const { port, program } = await startGodwit(['--config', 'godwit.yaml', '--data', data], { cwd: folder })
  const ui = await Dashboard.open(data)
  ui.expectedErrors = /status of 4\d\d/
  const authorization = `Bearer ${readFileSync(join(data, 'admin-token'), 'utf8').trim()}`
  const ask = async (method: string, path: string, body?: object): Promise<Record<string, unknown>> => {
    const headers = { authorization, 'content-type': 'application/json' }
    const answer = await fetch(new URL(`/v1/${path}`, ui.link), { method, headers, body: JSON.stringify(body) })
    const value = (await answer.json()) as Record<string, unknown>
    expect(answer.status, JSON.stringify(value)).toBe(200)
    return value
  }
  const publish = (topic: string, count: number, payload = 'x') =>
    ask('POST', 'messages', { messages: Array.from({ length: count }, () => ({ topic, payload, qos: 1 })) })
  const open = (hash: string) => ui.page.goto(new URL(hash, ui.link).href)
  const dialog = ui.page.getByRole('dialog')
  return { ui, main: ui.main, dialog, url: `mqtt://127.0.0.1:${port}`, ask, publish, open, write, folder, program }
}

test('a destructive dialog shows its counts, and stops if they have changed', async () => {
  const { ui, main, dialog, url, ask, publish, open } = await start()
  await publish('log/a', 5)
  await open('#/stream?name=log')
  await press(main, 'Trim')
  await dialog.getByLabel('Position').fill('20270101')
  await shows(dialog.getByRole('alert'), 'beyond the end of the stream')
  expect(await dialog.getByRole('button', { name: 'Trim' }).isDisabled()).toBe(true)
  await dialog.getByLabel('Position').fill('2')
  await ui.inspect('trim-preview', 'This deletes 2 messages.')
  await press(dialog, 'Trim')
  await shows(ui.page.getByRole('status'), '2 messages deleted from log.')

  await open('#/queue?name=jobs')
  await press(main, 'Purge')
  await shows(dialog, 'This deletes 0 messages.')
  await publish('jobs/a', 2)
  await press(dialog, 'Purge')
  await ui.inspect('preview-changed', /This deletes 2 messages\..*Nothing was changed/)
  await dialog.getByLabel('Continue even if the numbers change again').check()
  await publish('jobs/a', 1)
  await press(dialog, 'Purge')
  await shows(ui.page.getByRole('status'), '3 messages deleted from jobs.')

  await (await device(url, 'till', 'orders')).endAsync()
  await open('#/client?id=till')
  await shows(main, 'State offline')
  await press(main, 'Delete')
  await shows(dialog, 'This deletes 1 session.')
  const till = await device(url, 'till')
  await press(dialog, 'Delete')
  await shows(dialog, /This disconnects 1 client\..*Nothing was changed/)
  expect(till.connected).toBe(true)
  await till.endAsync()
  await expect.poll(() => ask('GET', 'sessions/till')).toMatchObject({ state: 'offline' })
  await publish('orders', 2)
  await press(dialog, 'Delete')
  await shows(dialog, 'This discards 2 undelivered messages')
  await press(dialog, 'Delete')
  await shows(ui.page.getByRole('status'), '2 undelivered messages were discarded, or kept under Dead letters')
})

test('bulk removal begins with the chosen source, and attributes can be removed but not overwritten unseen', async () => {
  const { ui, main, dialog, url, ask, publish, open } = await start()
  for (const name of ['a', 'b']) {
    await ask('PUT', `queues/${name}`, { filter: name, maxMessages: 1, overflow: 'dead-letter' })
    await publish(name, name === 'a' ? 3 : 2)
  }
  await open('#/dead-letters')
  await main.getByLabel('Queue or output').selectOption('$queue/a')
  await press(main, 'Remove in bulk')
  await shows(dialog, 'This removes 2 dead letters.')
  await press(dialog, 'Remove in bulk')
  await shows(ui.page.getByRole('status'), '2 dead letters removed.')

  const { password } = await ask('POST', 'users', { name: 'ann' })
  await ask('POST', 'users/import', { attributes: [{ name: 'ann', values: { site: 'north', floor: '1' } }] })
  const meter = await device(url, 'meter', undefined, {
    username: 'ann',
    password: password as string,
    clean: true,
    properties: { sessionExpiryInterval: 0 },
  })
  await open('#/device?id=meter')
  await ui.act(rows(ui.card('Attributes'), 'site'), 'Remove', 'Removed site.')
  await shows(rows(ui.card('Attributes')), /^floor 1 Edit ?Remove$/)
  await press(main, 'Add attribute')
  await dialog.getByLabel('Name').fill('floor')
  await dialog.getByLabel('Value').fill('2')
  await shows(dialog, 'This removes or overwrites 1 attribute value.')
  await press(dialog, 'Cancel')

  await meter.endAsync()
  await ask('POST', 'bans', { user: 'ann' })
  await open('#/client?id=meter')
  await ui.inspect(
    'client-without-session',
    /Banned until .*user ann.*A clean session ends when its client disconnects/,
  )
})

test('payloads can be read in full, and pages say what is true', async () => {
  const { ui, main, dialog, url, publish, open, write } = await start()
  const long = `first\r\nsecond\n${'x'.repeat(3000)}end`
  const showsInFull = async (): Promise<void> => {
    await press(main, 'Show all')
    await expect.poll(() => main.locator('.payload code').innerText()).toBe(long.replace('\r', ''))
  }
  for (const [topic, page] of [
    ['log/a', 'stream?name=log'],
    ['mails/a', 'queue?name=mails'],
  ] as const) {
    await publish(topic, 1, long)
    await open(`#/${page}`)
    await shows(main.locator('h1'), page.split('=')[1]!)
    await showsInFull()
  }
  await ui.inspect('payload-in-full', 'Show less')
  const timer = await device(url, 'timer')
  await timer.publishAsync('$delayed/3600/lamps', long, { qos: 1 })
  await open('#/delayed')
  await shows(rows(main), /^lamps first second .* timer /)
  await showsInFull()
  await ui.act(main, 'Schedule message', 'Delay: must be at most 11574d.', { Topic: 'a', Delay: '12000d' })
  await ui.follow('Test client')
  await press(main, 'Connect')
  await submit(ui.card('Subscribe'), 'Subscribe', { 'Topic filter': 'notes' })
  await shows(rows(ui.card('Subscribe')), 'notes')
  await publish('notes', 1, long)
  await showsInFull()

  await publish('jobs/a', 30)
  await open('#/queue?name=jobs')
  await press(ui.card('Messages'), 'Next')
  await shows(ui.card('Messages'), 'Page 2')
  let taken = 0
  await device(url, 'worker', '$queue/jobs', { customHandleAcks: (_t, _m, _p, done) => void (taken++ < 10 && done(0)) })
  await expect.poll(() => rows(ui.card('Messages')).count()).toBe(20)

  await open('#/exchange?name=nowhere')
  await shows(main.getByRole('alert'), /exchange "nowhere"/)
  await ui.follow('Configuration')
  write('limits: { queueMessages: 77 }')
  await press(main, 'Preview changes')
  await shows(ui.card('Changes'), 'limits.queueMessages')
  await press(main, 'Reload')
  await press(dialog, 'Reload')
  await shows(ui.page.getByRole('status'), 'Reloaded: 1 setting changed')
  expect(await ui.card('Changes').innerText()).not.toContain('limits.queueMessages')
})

test('an output shows its latest messages after a restart', async () => {
  const connectors = `connectors: { hook: { to: '${(await receiver()).url}' } }`
  const first = await start(connectors)
  await first.ask('POST', 'stored-outputs', {
    name: 'hook',
    definition: { connector: 'hook', filter: 't', body: 'text' },
  })
  await first.publish('t', 3, 'reading')
  await expect.poll(() => first.ask('GET', 'outputs/hook')).toMatchObject({ offset: 3 })
  await first.ui.page.goto('about:blank')
  first.program.signal('SIGTERM')
  await first.program.ended()
  const { ui, main, open } = await start(connectors, first.folder)
  await open('#/output?name=hook')
  await shows(main, /Offset 3 .*Sent since start 0/)
  await press(ui.card('Latest messages'), 'Follow')
  await shows(ui.card('Latest messages'), /since the output started on this node.*reading/)
})
