import { expect, test } from 'vitest'
import { godwit } from '../../cli/godwit.ts'
import { parseConfig } from '../../cluster/support/node.ts'
import { meterSettings } from '../../fleet/desired/kit.ts'
import { samplesOf, scrape } from '../../support/metrics.ts'
import { RawClient } from '../../support/raw.ts'
import { adminNode } from '../node.ts'

const desired = {
  ...meterSettings.desired,
  mode: { attributes: ['mode'], topic: 'mode/%c', payload: 'double(desired.mode)' },
}
const { devices } = parseConfig({ devices: { ...meterSettings, desired } })

async function withMeter() {
  const node = await adminNode({ config: { devices } })
  const meter = await RawClient.connect(node.broker, 5, { clientId: 'm1' })
  const report = async (values: object): Promise<void> => {
    meter.send({
      cmd: 'publish',
      topic: 'status/m1',
      payload: JSON.stringify(values),
      qos: 1,
      messageId: 1,
      dup: false,
      retain: false,
    })
    await meter.expect('puback')
  }
  await meter.subscribe('config/m1', 0)
  await report({ interval: 900, site: 'north' })
  return { ...node, meter, report, run: (...args: string[]) => godwit([...args, '--data', node.data]) }
}

test('the commands, the REST API and the metrics follow a change until the device is in sync', async () => {
  const { broker, data, ask, meter, report, run } = await withMeter()
  expect((await run('desired', 'set', 'interval=300', '--where', 'site=north', '--dry-run')).out).toBe(
    'would set interval=300 for site=north (1 device, 1 to change)\n',
  )
  const id = (await run('desired', 'set', 'interval=300', '--where', 'site=north')).out.trim()
  expect(String((await meter.expect('publish')).payload)).toBe('{"interval":300}')
  expect((await run('devices', 'ls', '--drifted')).out).toMatch(
    /^m1\t.*\tpending\tinterval=300\tinterval=900\t\S+Z\tno-report$/m,
  )
  expect((await run('devices', 'show', 'm1')).out).toMatch(
    new RegExp(
      `desired state\tpending since .*\nreason\tthe values were sent.*\ndesired\tinterval=300 since .* by change ${id}\nreported\tinterval=900 since`,
    ),
  )
  expect((await run('devices', 'summary')).out).toContain(
    'Of 1 with desired values, 0 are in sync, 1 is pending, and 0 are stuck.',
  )
  expect((await run('desired', 'ls')).out).toContain(`${id}\tinterval=300\tsite=north\t1\t0\t1\t0\t-\t`)
  const metric = async (name: string) => samplesOf(await scrape(broker, data)).get(name)
  await expect.poll(() => metric('godwit_desired_devices{state="pending"}')).toBe(1)
  expect(await metric('godwit_desired_messages_total')).toBe(1)

  await report({ interval: 300 })
  expect(await ask('GET', `/v1/desired/${id}`)).toMatchObject({
    to: { where: 'site=north' },
    counts: { total: 1, 'in-sync': 1 },
  })
  expect(await ask('GET', `/v1/devices?change=${id}&drifted=false`)).toMatchObject({
    items: [{ desired: { state: 'in-sync', values: { interval: { desired: '300', reported: '300', inSync: true } } } }],
  })
  expect((await run('desired', 'rm', 'interval', '--where', 'site=south', '--yes')).code).toBe(4)
  expect((await run('desired', 'rm', '--where', 'site=north')).code).toBe(2)
  expect((await run('desired', 'rm', '--where', 'site=north', '--yes')).code).toBe(0)
  expect(await ask('GET', '/v1/desired')).toMatchObject({ items: [], paused: false, attributes: ['interval', 'mode'] })
})

test('a number is stored as the device will report it, and pages list the latest change first', async () => {
  const { ask } = await withMeter()
  for (const values of [{ mode: '21.50' }, { interval: '060' }])
    await ask('POST', '/v1/desired', { to: { id: 'm1' }, values })
  const first = await ask('GET', '/v1/desired?limit=1')
  expect([first, await ask('GET', `/v1/desired?cursor=${String(first['next'])}`)]).toMatchObject([
    { total: 2, items: [{ values: { interval: '60' }, forDevice: true, selection: 'id=m1' }] },
    { items: [{ values: { mode: '21.5' } }] },
  ])
})

test('a wrong request names its field, and stores nothing', async () => {
  const { ask } = await withMeter()
  for (const [request, detail] of [
    [
      { values: { interval: 'soon' } },
      /^values: devices.desired.config.payload cannot convert interval="soon": [^[]*$/,
    ],
    [{ values: { interval: 1.5 } }, /cannot convert interval="1.5"/],
    [{ values: { intervall: 1 } }, /^values: devices.desired has no attribute "intervall", only interval, mode/],
    [{ values: { interval: '' } }, /^values.interval: must be a string/],
    [{ values: { interval: null } }, /^values.interval: must be a string/],
    [{ values: {} }, /^values: at least one/],
    [{ to: {} }, /^to: a condition is required/],
    [{ to: { where: ',' } }, /^to: a condition is required/],
    [{ to: { state: 'silent' } }, /state/],
    [{ to: { where: 'site' } }, /where: "site" is not NAME=VALUE/],
    [{ to: { where: 'site=North' } }, /correct the letter case/],
    [{ to: { where: 'interval=900' } }, /^to.where: a device would leave the selection/],
    [{ to: { id: 'm1' }, stopAfterFailures: 1 }, /^to.id: a change for one device has no stages/],
    [{ answerWithin: 5 }, /^answerWithin: it applies only to stages/],
  ] as const)
    expect(await ask('POST', '/v1/desired', { to: { all: true }, values: { interval: 1 }, ...request })).toMatchObject({
      status: 400,
      detail: expect.stringMatching(detail) as string,
    })
  expect(await ask('GET', '/v1/desired')).toMatchObject({ total: 0 })
})

test.each([
  [{ attributes: ['speed'] }, 'speed is not in devices.attributes'],
  [{ attributes: ['interval', 'interval'] }, 'interval is named twice'],
  [{ attributes: [] }, 'must name at least one attribute'],
  [{ topic: 'config/#' }, 'devices.desired.config.topic'],
  [{ payload: 'payload.interval' }, 'it can use only desired, not payload (column 1)'],
  [
    { payload: '1 + wanted.interval' },
    '"wanted" is unknown: the values are in desired; a string needs quotes inside the expression (column 5)',
  ],
  [{ payload: '{' }, 'is not a valid expression'],
])('the configuration %j is rejected', (wrong, message) => {
  const config = { ...meterSettings.desired.config, ...wrong }
  expect(() => parseConfig({ devices: { ...meterSettings, desired: { config } } })).toThrow(message)
})
