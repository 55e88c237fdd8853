// The device registry and desired state through the REST API, and the ways to call that API. The devices are behind a gateway, because
// that fills the registry faster than a connection for each.
import assert from 'node:assert/strict'
import { pathToFileURL } from 'node:url'
import { call, encoded, sendAll } from '../kit/http.mjs'
import { cpuOf } from '../kit/meter.mjs'
import { cpuAtMost } from '../kit/targets.mjs'
import { inLanes, sizeOf, until } from '../kit/work.mjs'

const registry = {
  topics: ['devices/%d/status'],
  attributes: { interval: { filter: 'devices/+/status', value: 'payload.interval' } },
}
const withDesired = { ...registry, desired: { config: { attributes: ['interval'], topic: 'devices/%d/config' } } }

const countDevices = (api) => call(api, '/v1/device-counts?id=meter-*')

/** @returns the broker, with `growTo(count)`, which registers more devices */
async function startFleet(stage, devices = registry) {
  const broker = await stage.godwit({ devices })
  let registered = 0
  const growTo = async (count) => {
    const gateway = await stage.device(broker.port, 'gateway')
    await gateway.publish(count - registered, () => [`devices/meter-${registered++}/status`, '{"interval":900}'])
    await gateway.disconnect()
    await until(`${count} devices`, async () => (await countDevices(broker.api)).total === count, 200)
  }
  return { api: broker.api, cpuNs: cpuOf(broker), growTo }
}

const exporting = {
  title: 'Export all devices in pages of 1,000',
  unit: 'device',
  sizes: (scaled) => [sizeOf(scaled(5000), 'devices'), sizeOf(scaled(50_000), 'devices', cpuAtMost(1.5))],
  async *measure(stage, sizes) {
    const { api, cpuNs, growTo } = await startFleet(stage)
    for (const { count } of sizes) {
      await growTo(count)
      const exportAll = async () => assert.equal((await listMeters(api)).size, count)
      yield stage.meter.sustained(cpuNs, count, (devices) => inLanes(devices / count, 1, exportAll))
    }
  },
  baseline: { name: 'the small size' },
}

async function listMeters(api) {
  const ids = new Set()
  for (let query = ''; query !== undefined;) {
    const { items, next } = await call(api, `/v1/devices?limit=1000${query}`)
    for (const { id } of items) if (id.startsWith('meter-')) ids.add(id)
    query = next && `&cursor=${encodeURIComponent(next)}`
  }
  return ids
}

const desiredRow = {
  unit: 'request',
  sizes: (scaled) => [sizeOf(scaled(1000), 'devices'), sizeOf(scaled(20_000), 'devices')],
  isIn: (stage) => stage.accepts({ devices: withDesired }),
}

const desiredSet = {
  ...desiredRow,
  title: 'Set a desired value for one device',
  measure: (stage, sizes) =>
    measureSetting(stage, sizes, withDesired, {
      requestOf: (id, value) => ['/v1/desired', { to: { id }, values: { interval: value } }],
      countChanged: async (api) => (await countDevices(api)).desired.total,
    }),
  baseline: {
    name: 'set an attribute',
    measure: (stage, sizes) =>
      measureSetting(stage, sizes, registry, {
        requestOf: (id, value) => [`/v1/devices/${id}/attributes`, { attributes: { site: `site-${value}` } }],
        countChanged: async (api) => (await call(api, '/v1/device-counts?where=site%3Dsite-*')).total,
      }),
  },
}

/** The requests go round the fleet, and each has a new value. */
async function* measureSetting(stage, sizes, devices, { requestOf, countChanged }) {
  const { api, cpuNs, growTo } = await startFleet(stage, devices)
  const changed = new Set()
  let sent = 0
  for (const { count } of sizes) {
    await growTo(count)
    const nextRequest = () => {
      const id = `meter-${sent++ % count}`
      changed.add(id)
      return encoded(api, ...requestOf(id, sent))
    }
    const figures = await stage.meter.sustained(cpuNs, 32, (requests) => sendAll(api, requests, nextRequest))
    assert.equal(await countChanged(api), changed.size)
    yield figures
  }
}

const desiredRead = {
  ...desiredRow,
  title: 'Read a device with its desired state',
  measure: (stage, sizes) => measureReading(stage, sizes, true),
  baseline: { name: 'without desired state', measure: (stage, sizes) => measureReading(stage, sizes, false) },
}

async function* measureReading(stage, sizes, hasDesired) {
  const { api, cpuNs, growTo } = await startFleet(stage, hasDesired ? withDesired : registry)
  if (hasDesired) await call(api, '/v1/desired', { to: { id: 'meter-*' }, values: { interval: 300 } })
  const check = ({ attributes, desired }) => {
    assert.equal(attributes.interval, '900')
    assert.equal(desired?.state, hasDesired ? 'pending' : undefined)
  }
  let sent = 0
  for (const { count } of sizes) {
    await growTo(count)
    const nextRequest = () => encoded(api, `/v1/devices/meter-${sent++ % count}`)
    yield stage.meter.sustained(cpuNs, 32, (requests) => sendAll(api, requests, nextRequest, check))
  }
}

/** A customer has half of this fleet. */
const portalDevices = 400
const portalRow = {
  unit: 'request',
  sizes: () => [
    {
      name: 'one device',
      path: '/v1/devices/meter-0',
      typedCall: (client) => client.devices.show('meter-0'),
      check: ({ id }) => assert.equal(id, 'meter-0'),
    },
    {
      name: 'a page of 100',
      path: '/v1/devices?limit=100',
      typedCall: (client) => client.devices.list({ limit: 100 }),
      check: ({ items }) => assert.equal(items.length, 100),
    },
  ],
}

async function startPortal(stage) {
  const fleet = await startFleet(stage)
  await fleet.growTo(portalDevices)
  const assign = (at) =>
    encoded(fleet.api, `/v1/devices/meter-${2 * at}/attributes`, { attributes: { customer: 'acme' } })
  await sendAll(fleet.api, portalDevices / 2, assign)
  return fleet
}

const limitedToken = {
  ...portalRow,
  title: "Read devices with an API token for one customer's devices",
  isIn: (stage) => stage.hasHelp([], /^\s+tokens\b/m),
  async *measure(stage, sizes) {
    const { api, cpuNs } = await startPortal(stage)
    const { token } = await call(api, '/v1/tokens', { name: 'portal', scope: 'read', where: 'customer=acme' })
    const limited = { ...api, token }
    assert.equal((await countDevices(limited)).total, portalDevices / 2)
    yield* measureRequests(stage, { api: limited, cpuNs }, sizes)
  },
  baseline: {
    name: 'a full token',
    async *measure(stage, sizes) {
      yield* measureRequests(stage, await startPortal(stage), sizes)
    },
  },
}

async function* measureRequests(stage, { api, cpuNs }, sizes) {
  for (const { path, check } of sizes) {
    const request = encoded(api, path)
    yield stage.meter.sustained(cpuNs, 32, (requests) => sendAll(api, requests, () => request, check))
  }
}

const clientOf = (stage) => import(new URL('library/client/index.js', pathToFileURL(stage.main)))

const typedClient = {
  ...portalRow,
  title: 'Read devices with the typed client; CPU time of the application',
  isIn: async (stage) => 'connect' in (await clientOf(stage)),
  async *measure(stage, sizes) {
    const { connect } = await clientOf(stage)
    const client = connect((await startPortal(stage)).api)
    yield* measureCalls(stage, sizes, ({ typedCall }) => typedCall(client))
  },
  baseline: {
    name: '`fetch`',
    async *measure(stage, sizes) {
      const { api } = await startPortal(stage)
      yield* measureCalls(stage, sizes, ({ path }) => call(api, path))
    },
  },
}

/** Has 16 calls in progress, as the typed client does by default. */
async function* measureCalls(stage, sizes, callOnce) {
  const cpuNs = cpuOf(process)
  for (const size of sizes)
    yield stage.meter.sustained(cpuNs, 16, (count) => inLanes(count, 16, async () => size.check(await callOnce(size))))
}

export const registryRows = {
  export: exporting,
  'desired-set': desiredSet,
  'desired-read': desiredRead,
  'limited-token': limitedToken,
  'typed-client': typedClient,
}
