// @run full first
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { maxSamples } from '../../../src/admin/api/stored-outputs.ts'
import { startPostgres } from '../postgres/server.ts'
import { godwit, startGodwit, temporary } from '../../support/program.ts'
import { device } from './broker.ts'
import { Dashboard, press, rows, shows, submit, useBrowser } from './browser.ts'

useBrowser()

async function startPlant() {
  const { url, query } = await startPostgres()
  const folder = temporary()
  const data = join(folder, 'data')
  writeFileSync(
    join(folder, 'godwit.yaml'),
    `listeners: [{ url: 'tcp://127.0.0.1:0', allowAnonymous: true }]
admin: { listen: '127.0.0.1:0' }
connectors: { plant: { to: '${url}' } }`,
  )
  const { port } = await startGodwit(['--config', 'godwit.yaml', '--data', data], { cwd: folder })
  const sensor = await device(`mqtt://127.0.0.1:${port}`, 'sensor')
  return { query, folder, data, sensor }
}

test(
  'a table follows two updates of the firmware, and a dead letter is replayed, all in the browser',
  { tags: ['full'] },
  async () => {
    const { query, data, sensor } = await startPlant()
    const publish = (payload: object) =>
      sensor.publishAsync('room/1/air', JSON.stringify(payload), { qos: 1, retain: true })
    const stored = (columns: string) =>
      expect.poll(() => query(`select ${columns} from room_air order by ts`), { timeout: 90_000, interval: 200 })
    const ts = 1_798_500_000
    await publish({ ts, temp: 20.5 })
    const ui = await Dashboard.open(data)
    const { main, page } = ui

    // The payload is stored.
    await ui.follow('Topics')
    await ui.expand('room', '1')
    await ui.expand('room/1', 'temp')
    await ui.follow('air')
    await press(main, 'Store')
    await shows(ui.card('Preview'), '20.5')
    await press(main, 'Create table and save')
    await shows(ui.card('Latest rows'), 'Waiting')
    await publish({ ts: ts + 1, temp: 21.5 })
    await stored('ts, temp').toEqual([{ ts: new Date((ts + 1) * 1000), temp: 21.5 }])

    // The first update adds a field, which gets a column.
    await publish({ ts: ts + 2, temp: 22.5, co2: 412.5 })
    await ui.inspect('changing-new-field', /New fields .* payload.co2 room\/1\/air/)
    await press(rows(ui.card('New fields')), 'Add column')
    await shows(page.locator('dialog'), /alter table .*room_air add column if not exists "co2"/)
    await submit(page.locator('dialog'), 'Add column', {})
    await shows(page.getByRole('status'), 'The column co2 was added.')

    // The second update puts the temperature into an object, which its column refuses.
    await publish({ ts: ts + 3, temp: { celsius: 23.5 }, co2: 415.5 })
    await shows(ui.card('Summary'), 'Dead letters 1 letter')
    await ui.follow('Dead letters')
    await ui.inspect('changing-dead-letter', /payload.temp from \w+ to double precision.*"celsius": ?23.5/)

    // The expression is repaired, and the letter is replayed.
    await ui.follow('Outputs', 'room_air')
    await press(main, 'Change')
    await main.getByLabel('Expression of column 5').fill('payload.temp.celsius')
    await shows(ui.card('Preview'), /23.5 415.5/)
    await press(main, 'Save')
    await ui.follow('1 letter')
    await ui.act(rows(main), 'Replay', 'The message was sent')
    await shows(main, 'No dead letter matches.')
    await stored('temp, co2').toEqual([
      { temp: 21.5, co2: null },
      { temp: 22.5, co2: null },
      { temp: 23.5, co2: 415.5 },
    ])
    await stored('godwit_extra').toEqual([null, { co2: 412.5 }, null].map((extra) => ({ godwit_extra: extra })))
    await ui.follow('Outputs')
    await ui.inspect('changing-repaired', /room_air .* 0 letters/)

    await ui.follow('room_air')
    await press(main, 'Rewind')
    await page.locator('dialog').getByLabel('Position').fill('earliest')
    await shows(page.locator('dialog'), 'This inserts up to 3 rows again')
  },
)

test(
  'the form takes types and previews from the waiting messages and the dead letters of its output',
  { tags: ['full'] },
  async () => {
    const { query, folder, data, sensor } = await startPlant()
    const run = async (...words: string[]) =>
      expect(await godwit([...words, '--data', data]).ended()).toMatchObject({ code: 0 })
    const file = join(folder, 'air.json')
    const columns = { time: 'time', temp: 'payload.temp', open: 'payload.open.orValue(null)' }
    writeFileSync(file, JSON.stringify({ connector: 'plant', filter: 'room/+', columns }))
    await run('outputs', 'add', 'air', file)
    // The explorer has not recorded it, and it is not retained.
    await sensor.publishAsync('room/1', '{"temp":20.5,"rssi":-70}', { qos: 1 })
    const ui = await Dashboard.open(data)
    const { main } = ui

    await ui.follow('Outputs', 'air')
    await press(main, 'Change')
    await shows(ui.card('Preview'), '20.5')
    await press(ui.card('Columns'), 'Add column')
    await main.getByLabel('Name of column 4').fill('rssi')
    await main.getByLabel('Expression of column 4').fill('payload.rssi')
    await shows(ui.card('Save'), /"rssi" numeric.*No message shows the type of open/)
    await main.getByLabel('Type of column 3').selectOption('boolean')
    await shows(ui.card('Save'), '"open" boolean')
    await press(main, 'Create table and save')
    await shows(ui.card('Latest rows'), '20.5')
    const types = await query(
      "select data_type from information_schema.columns where table_name = 'air' order by ordinal_position",
    )
    expect(types.flatMap(Object.values)).toEqual([
      'timestamp with time zone',
      'double precision',
      'boolean',
      'numeric',
      'jsonb',
    ])

    // The dead letter is older than all messages that the form gets from the buffer.
    await sensor.publishAsync('room/2', '{"temp":{"celsius":77.25}}', { qos: 1 })
    for (let count = 0; count < maxSamples; count++) await sensor.publishAsync('room/1', '{"temp":21.5}', { qos: 1 })
    await shows(ui.card('Summary'), 'Dead letters 1 letter')
    await press(main, 'Change')
    await main.getByLabel('Expression of column 2').fill('payload.?temp.?celsius.orValue(payload.temp)')
    await shows(ui.card('Preview'), /20 rows from 20 recent messages of 2 topics.* 77.25 .* 21.5/)
  },
)
