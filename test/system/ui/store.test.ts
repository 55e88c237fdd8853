// @run first
import { appendFileSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { newClient, type UPayload } from 'sparkplug-client'
import { expect, onTestFinished, test } from 'vitest'
import { startPostgres } from '../postgres/server.ts'
import { godwit } from '../../support/program.ts'
import { device, startBroker } from './broker.ts'
import { Dashboard, press, rows, shows, submit, useBrowser } from './browser.ts'
import { startFleet } from './fleet.ts'

useBrowser()

const eventually = <T>(read: () => T) => expect.poll(read, { timeout: 90_000, interval: 200 })

async function startPlant() {
  const { url, query } = await startPostgres()
  const fleet = await startFleet(`
  - { effect: allow, who: { users: [operator] }, actions: [will], topics: ['spBv1.0/#'] }
connectors: { plant: { to: '${url}' } }
formats: [{ filter: 'spBv1.0/#', format: sparkplug }, { filter: 'cbor/#', format: cbor }]`)
  const select = async (text: string): Promise<unknown[][]> =>
    (await query(`select ${text}`)).map((row) => Object.values(row))
  // The nodes record values from now on.
  await fleet.cluster.node('a').ask('/v1/topics')
  await fleet.ui.follow('Topics')
  return { ...fleet, select }
}

test('five clicks lead from the topic tree to the rows of a JSON device, whose output can be changed', async () => {
  const { ui, urls, login, select } = await startPlant()
  const { main } = ui
  const sensor = await device(urls.b, 'sensor', undefined, login)
  const publish = (line: number, celsius: number, note = ',"note":"<b>ok</b>"') =>
    sensor.publishAsync(
      `plant/${line}/climate`,
      `{"air":{"°C":${celsius}},"pulses":9007199254740993,"doorOpen":false${note}}`,
      { qos: 1, retain: true },
    )
  await publish(2, 21)

  await ui.expand('plant', /plant .* 2 /)
  await ui.expand('plant/2', 'climate')
  await ui.follow('climate')
  await shows(ui.card('Latest value'), 'pulses')
  await publish(2, 21.5, '')
  await press(main, 'Store')
  await shows(ui.card('Preview'), /2 21.5 9007199254740993 false NULL .* 21 9007199254740993 false <b>ok<\/b>/)
  await ui.inspect('store-json', 'Missing in 1 of 2 messages.')
  await press(main, 'Create table and save')

  await shows(ui.card('Latest rows'), 'Waiting')
  await publish(7, -3.25)
  await ui.inspect('store-arriving', /confirmed 1 message.* plant\/7\/climate 7 -3.25/)
  expect(await select('device, air_c, pulses, door_open, note from plant_climate')).toEqual([
    ['7', -3.25, '9007199254740993', false, '<b>ok</b>'],
  ])

  ui.expectedErrors = /status of 400 .*output-drafts/
  await press(main, 'Change')
  await shows(ui.card('Save'), 'The table exists')
  const [name, expression] = [main.getByLabel('Name of column 4'), main.getByLabel('Expression of column 4')]
  await expression.fill('payload.Air')
  await shows(ui.card('Columns'), 'Did you mean payload.air?')
  await expression.fill('topic')
  await shows(ui.card('Columns'), 'double precision rejects the value plant/')
  await shows(ui.card('Preview'), 'would become a dead letter: column air_c')
  await expression.fill('1 +')
  await shows(ui.card('Preview'), 'columns.air_c: ')
  await expression.fill('payload.air["°C"] * 2')
  await name.fill('other')
  await ui.inspect('store-problem', /The table is missing 1 column.*add column if not exists "other"/)
  await name.fill('air_c')
  await main.getByLabel('Table', { exact: true }).fill('second')
  await shows(ui.card('Save'), /"second" \("time" timestamptz, .*"air_c" double precision/)
  await main.getByLabel('Table', { exact: true }).fill('')
  await press(main, 'Save')
  await shows(ui.page.getByRole('status'), 'plant_climate was changed.')
  await publish(8, 4)
  await eventually(() => select('air_c from plant_climate order by device')).toEqual([[-3.25], [8]])

  await sensor.publishAsync('cbor/meter', Buffer.from('a1616e1bffffffffffffffff', 'hex'), { qos: 1, retain: true })
  await sensor.publishAsync('cbor/meter', Buffer.from('a161', 'hex'), { qos: 1 })
  await ui.follow('Topics')
  await ui.expand('cbor', 'not decoded: hex a1 61')
  await ui.follow('meter')
  await ui.inspect('decode-error', /Not decoded: \w.* a1 61.*\{"n":18446744073709551615\}/)
  // Neighbouring doubles leave no room for the steps of an axis.
  for (const last of ['01', '03'])
    await sensor.publishAsync('cbor/meter', Buffer.from(`a1616e1b00200000000000${last}`, 'hex'), { qos: 1 })
  await press(main, 'Chart n')
  await shows(ui.card('n'), '9007199254740995')
})

test(
  'the metrics of a Sparkplug node become rows, and keep their names after a rebirth and a kill',
  { tags: ['full'] },
  async () => {
    const { ui, cluster, urls, login, select } = await startPlant()
    const { main } = ui
    const edge = newClient({ serverUrl: urls.b, ...login, groupId: 'Works', edgeNode: 'press', clientId: 'press' })
    onTestFinished(() => edge.stop())
    await new Promise<void>((resolve, reject) => edge.on('birth', resolve).on('error', reject))
    const types = { Heat: 'Float', Running: 'Boolean', Mode: 'String', Strokes: 'UInt64' } as const
    type Values = Partial<Record<keyof typeof types, number | boolean | string>>
    let [aliases, timestamp] = [[] as string[], Date.UTC(2026, 0)]
    const payloadOf = (values: Values, isBirth: boolean): UPayload => ({
      timestamp,
      metrics: Object.entries(values).map(([name, value]) => ({
        ...(isBirth && { name }),
        alias: aliases.indexOf(name) + 1,
        type: types[name as keyof Values],
        value,
        timestamp: timestamp++,
      })),
    })
    const birth = (values: Values): void => {
      aliases = Object.keys(values)
      edge.publishNodeBirth(payloadOf(values, true))
    }
    const data = (values: Values): void => edge.publishNodeData(payloadOf(values, false))
    const most = '18446744073709551615'
    birth({ Heat: 20, Running: false, Mode: 'off', Strokes: 0 })
    data({ Heat: 21.7, Running: true, Mode: 'auto', Strokes: 1 })

    await submit(main, 'Search', { 'Part of a name, or a filter': 'NDATA/' })
    await shows(main, 'Heat: 21.7, Running: true')
    await ui.follow('spBv1.0/Works/NDATA/press')
    await press(main, 'Chart metrics["Strokes"].value')
    data({ Strokes: most })
    await shows(ui.card('metrics["Strokes"].value'), most)
    await ui.inspect('decoded', `"value": ${most}`)
    await press(main, 'Store')
    await ui.inspect('store-sparkplug', /Heat 21.7 NULL NULL 192 .* Running NULL true NULL .* Mode NULL NULL auto/)
    await press(main, 'Create table and save')

    await shows(ui.card('Latest rows'), 'Waiting')
    data({ Strokes: most, Mode: '12' })
    await shows(ui.card('Latest rows'), `press Strokes ${most}`)

    await ui.act(main, 'Pause', 'was paused')
    data({ Heat: 30.5 })
    birth({ Mode: 'manual', Strokes: 2, Heat: 31, Running: true })
    data({ Heat: 32.5, Running: false })
    edge.publishDeviceBirth('pump', { timestamp, metrics: [{ name: 'Level', type: 'Int32', value: -5 }] })
    // The client sends with QoS 0. An acknowledged message behind these shows that they are on disk.
    await shows(ui.card('Summary'), 'Lag 4 messages')
    await (
      await device(urls.b, 'last', undefined, login)
    ).publishAsync('spBv1.0/Works/NDATA/other', Buffer.from([8, 1]), { qos: 1 })
    await ui.page.close()
    const nodes = ['a', 'b', 'c'].map((name) => cluster.node(name))
    await Promise.all(nodes.map((node) => node.kill()))
    await Promise.all(nodes.map((node) => node.start()))
    await cluster.untilConsistent()
    const again = await Dashboard.open(cluster.node('c').data)
    await again.follow('Outputs', 'works_metrics')
    await again.act(again.main, 'Resume', 'was resumed')
    await eventually(() =>
      select(`device, metric, value, value_bool, value_text from works_metrics where metric <> 'bdSeq' order by time`),
    ).toEqual([
      ['', 'Strokes', most, null, null],
      ['', 'Mode', null, null, '12'],
      ['', 'Heat', '30.5', null, null],
      ['', 'Mode', null, null, 'manual'],
      ['', 'Strokes', '2', null, null],
      ['', 'Heat', '31', null, null],
      ['', 'Running', null, true, null],
      ['', 'Heat', '32.5', null, null],
      ['', 'Running', null, false, null],
      ['pump', 'Level', '-5', null, null],
    ])
  },
)

test(
  'the form asks for a connector, and creates, changes and removes outputs of the other kinds',
  { tags: ['full'] },
  async () => {
    const server = createServer((_request, response) => response.writeHead(204).end())
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
    onTestFinished(() => server.close().closeAllConnections())
    const address = `127.0.0.1:${(server.address() as AddressInfo).port}`
    const { url, data, folder } = await startBroker()
    await (await device(url, 'sensor')).publishAsync('room/1', '{"temp":21.5}', { qos: 1, retain: true })
    const ui = await Dashboard.open(data)
    const { main, page } = ui
    await ui.follow('Outputs', 'archive')
    await shows(main, 'a file (read-only)')
    expect(await main.getByRole('button', { name: /Change|Remove/ }).count()).toBe(0)
    await ui.follow('Topics')
    await ui.expand('room', 'temp')
    await ui.follow('1')
    await press(main, 'Store')
    await ui.inspect('store-no-connector', /mode 600 .*connectors: database: to: postgres:/)
    const connectors = {
      influx: { to: `influxdb://${address}/db` },
      hook: { to: `http://${address}/in` },
      kafka: { to: `kafka://${address}/t` },
      remote: { to: `mqtt://${address}` },
    }
    appendFileSync(join(folder, 'godwit.yaml'), `connectors: ${JSON.stringify(connectors)}`)
    expect(await godwit(['config', 'reload', '--data', data]).ended()).toMatchObject({ code: 0 })
    await ui.inspect('store-influxdb', /room,.*device=1.* temp=21.5/)

    await ui.follow('Outputs')
    for (const [connector, label, value] of [
      ['influx', 'Measurement', 'changed'],
      ['hook', 'Body', "'changed'"],
      ['kafka', 'Key', "'changed'"],
      ['remote', 'Remote prefix', 'changed/'],
      ['', 'New payload', "'changed'"],
    ] as const) {
      const name = `to-${connector || 'topic'}`
      await press(main, 'New output')
      await main.getByLabel('Send to').selectOption(connector)
      await submit(main, 'Save', {
        Name: name,
        [connector === 'remote' ? 'Filters to send' : 'Topic filters']: 'room/+',
      })
      await press(main, 'Change')
      await shows(ui.card('Preview'), '21.5')
      await submit(main, 'Save', { [label]: value })
      await press(main, 'Change')
      await shows(ui.card('Preview'), 'changed')
      await page.goBack()
      await ui.act(main, 'Remove', `${name} was removed.`)
    }
    // The bridge could not send the retained message.
    await shows(rows(main), /^archive .* to-remote removed /)
    await shows(rows(main).locator('td:first-child'), /^archive to-remote$/)
  },
)
