// @run first
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { startGodwit, temporary } from '../../support/program.ts'
import { device } from './broker.ts'
import { Dashboard, press, rows, shows, submit, useBrowser } from './browser.ts'

useBrowser()

const configuration = `
listeners: [{ url: 'tcp://127.0.0.1:0', allowAnonymous: true }]
admin: { listen: '127.0.0.1:0' }
`

/** Connects 12 pumps, and sends them a rollout with stages of 2, 4, 4 and 2 devices from the command list. */
async function startRollout() {
  const folder = temporary()
  const data = join(folder, 'data')
  writeFileSync(join(folder, 'godwit.yaml'), configuration)
  const { port } = await startGodwit(['--config', 'godwit.yaml', '--data', data], { cwd: folder })
  const ids = Array.from({ length: 12 }, (_, at) => `pump-${at + 1}`)
  const pumps = await Promise.all(ids.map((id) => device(`mqtt://127.0.0.1:${port}`, id, `pumps/${id}/update`)))
  const finished = new Set<unknown>()
  const ui = await Dashboard.open(data)
  const dialog = ui.page.getByRole('dialog')
  ui.expectedErrors = /status of 400/
  await ui.follow('Commands')
  await press(ui.main, 'Send command')
  await dialog.getByText('Expect an answer', { exact: true }).click()
  await dialog.getByLabel('Any message on that topic is the answer').check()
  await submit(dialog, 'Preview', {
    Name: 'firmware 2.1',
    Topic: 'pumps/%d/update',
    Payload: '2.1',
    'Stop after failures': '2',
    'Max in progress': '4',
    'On this topic (also MQTT 3.1.1)': 'pumps/%d/result',
    'The answer is a success if': 'payload.state == "done"',
    'The answer is a failure if': 'payload.state == "error"',
    'Answer within': '10m',
  })
  await shows(dialog.getByRole('alert'), 'or check All devices')
  await submit(dialog, 'Preview', { 'Device ID': 'pump-*' })
  await ui.inspect('rollout-form', 'goes to 12 devices')
  await press(dialog, 'Send')
  await shows(ui.page.locator('h1'), /^firmware 2\.1$/)

  /** The number of commands that have arrived. A round trip of each pump first flushes those under way. */
  const received = async (): Promise<number> => {
    await Promise.all(pumps.map((pump) => pump.publishAsync('ping', '', { qos: 1 })))
    return pumps.flatMap(({ payloads }) => payloads).length
  }
  /** Waits until so many commands have arrived, and lets the pumps in progress report a state. */
  const report = async (count: number, state: string): Promise<void> => {
    await expect.poll(received, { timeout: 30_000 }).toBe(count)
    for (const pump of pumps.filter((one) => one.payloads.length > 0 && !finished.has(one))) {
      if (state === 'done' || state === 'error') finished.add(pump)
      await pump.publishAsync(`pumps/${pump.options.clientId}/result`, JSON.stringify({ state }), { qos: 1 })
    }
  }
  return { ui, pumps, received, report }
}

test('a rollout shows its stages and progress reports, and sends nothing while it is paused', async () => {
  const { ui, pumps, received, report } = await startRollout()
  const { page, main } = ui
  const stages = ui.card('Stages')
  await report(2, 'done')
  await report(6, '<b>40%')
  await shows(rows(main, 'delivered').locator('[data-label="Latest progress"]'), /^(\{"state":"<b>40%"\} ?){4}$/)
  await shows(stages.locator('[aria-current]'), /^Stage 2 4 devices 4 delivered$/)

  await ui.act(main, 'Pause', 'The command was paused.')
  await ui.inspect('rollout-paused', /Sending is paused.* State paused .*Fails if payload.* Max in progress 4 /)
  await report(6, 'done')
  await shows(stages, /6 of 12 devices reached .*2 succeeded Stage 2 4 devices 4 succeeded Stage 3 4 devices 4 waiting/)

  await ui.follow('Commands')
  await ui.inspect('rollouts', /firmware 2\.1 pumps\/%d\/update .* paused 6 succeeded 6 waiting/)
  await submit(main, 'Search', { Filter: 'reboot' })
  await shows(main, 'No command matches.')
  await submit(main, 'Search', { Filter: 'FIRMWARE' })
  await shows(rows(main).getByRole('link'), /^firmware 2\.1$/)
  await page.goto(new URL('#/command?id=firmware%202.1', ui.link).href)
  await shows(ui.card('Command'), 'State paused')
  expect(await received()).toBe(6)

  await ui.act(main, 'Resume', 'The command was resumed.')
  await report(10, 'done')
  await report(12, 'done')
  await shows(ui.card('Command'), 'State finished Status 12 succeeded')
  expect(await ui.card('Command').getByRole('button').count()).toBe(0)
  expect(pumps.map(({ payloads }) => payloads)).toEqual(pumps.map(() => ['2.1']))
})

test('a stopped rollout is repaired with a corrected payload, and shows what became of its devices', async () => {
  const { ui, pumps, report } = await startRollout()
  const { main, page } = ui
  const dialog = page.getByRole('dialog')
  await report(2, 'error')
  await shows(ui.card('Status'), /2.answered with an error/)
  await shows(rows(main).getByRole('link'), pumps.map(({ options }) => options.clientId).join(' '))
  const colours = await page.evaluate<string[]>(
    `[...document.querySelectorAll('.parts [data-state=not-sent], .share [data-state=not-sent]')].map((one) => getComputedStyle(one).backgroundColor)`,
  )
  expect([colours.length > 1, new Set(colours).size]).toEqual([true, 1])
  const failed = pumps.filter(({ payloads }) => payloads.length > 0)
  for (const pump of pumps)
    pump.on('message', (topic) => void pump.publish(topic.replace('update', 'result'), '{"state":"done"}', { qos: 1 }))
  const retry = async (button: string, fields: Record<string, string>, preview: RegExp, result: string) => {
    await press(main, button)
    expect(await dialog.getByLabel('Payload').inputValue()).toBe('2.1')
    expect(await dialog.getByLabel('By correlation data (MQTT 5)').isChecked()).toBe(false)
    await submit(dialog, 'Preview', { Payload: '2.2', ...fields })
    await shows(dialog, preview)
    await press(dialog, 'Send')
    await shows(
      ui.card('Command'),
      new RegExp(`Status ${result} Retry of firmware 2\\.1 Selection [a-z ]+ "firmware 2\\.1"`),
    )
    await ui.follow('firmware 2.1')
  }

  await retry('Retry failed devices', { Name: 'fix' }, /goes to 2 devices/, '2 succeeded')
  expect(pumps.filter(({ payloads }) => payloads.includes('2.2'))).toEqual(failed)
  await shows(ui.card('Command').getByRole('button'), /^Resume Send to remaining devices End rollout$/)
  const two = pumps.filter((pump) => !failed.includes(pump)).slice(0, 2)
  const listed = { Name: 'two', 'Only these device IDs': two.map(({ options }) => options.clientId).join(', ') }
  await retry('Send to remaining devices', listed, /goes to 2 devices.*can then no longer be resumed/, '2 succeeded')
  await retry('Send to remaining devices', { Name: 'rest' }, /goes to 8 devices/, '8 succeeded')
  await ui.inspect('rollout-repaired', /2 failed 10 not sent After retries 12 succeeded Retries fix, two, rest /)
  await shows(rows(main, 'failed'), /fix succeeded/)
  expect(await ui.card('Command').getByRole('button').count()).toBe(0)
})

test('a rollout that has stopped itself offers to resume first, and keeps its counts', async () => {
  const { ui, pumps, received, report } = await startRollout()
  await report(2, 'error')
  await ui.inspect('rollout-stopped', /stopped automatically.* State stopped .*Stage 1 2 devices 2 failed/)
  await shows(ui.card('Command').getByRole('button').first(), /^Resume$/)
  expect(await received()).toBe(2)

  await ui.act(ui.main, 'Resume', 'The command was resumed.')
  for (const count of [4, 8, 12]) await report(count, 'done')
  await shows(ui.card('Command'), 'State finished Status 10 succeeded 2 failed')
  expect(pumps.map(({ payloads }) => payloads)).toEqual(pumps.map(() => ['2.1']))
})
