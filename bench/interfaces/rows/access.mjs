// Authentication and ACL rules.
import assert from 'node:assert/strict'
import { pbkdf2Sync, randomBytes } from 'node:crypto'
import { readFileSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { parse } from 'csv-parse/sync'
import { cpuOf } from '../kit/meter.mjs'
import { cpuAtMost } from '../kit/targets.mjs'
import { inLanes, sizeOf } from '../kit/work.mjs'

const allActions = ['publish', 'subscribe', 'receive']

/** Each device sends CONNECT and one SUBSCRIBE, 200 at a time, to a broker that has just started. */
const passwords = {
  title: 'Devices with passwords and ACL rules connect after a start',
  unit: 'device',
  sizes: (scaled) => [
    sizeOf(scaled(500), 'devices'),
    sizeOf(scaled(5000), 'devices', {
      text: 'rate ≥ 1×, CPU ≤ 200 µs',
      isMet: (own, baseline) => own.rate >= baseline.rate && own.cpuUs <= 200,
    }),
  ],
  async *measure(stage, sizes) {
    const config = {
      auth: { stored: true },
      permissions: [
        { effect: 'allow', who: 'everybody', actions: allActions, topics: ['devices/%u/#'] },
        { effect: 'allow', who: { users: ['backend'] }, actions: ['subscribe', 'receive'], topics: ['devices/#'] },
      ],
    }
    const { folder, stop } = await stage.godwit(config)
    writeFileSync(path.join(folder, 'names.csv'), `name\n${userNames(sizes).join('\n')}\n`)
    await stage.cli(folder, 'users', 'import', 'names.csv', '--stored', '--generate', 'users.csv', '--data', 'data')
    const users = parse(readFileSync(path.join(folder, 'users.csv')), { columns: true })
    const secrets = new Map(users.map(({ name, password }) => [name, password]))
    await stop()
    for (const size of sizes) yield measureReturn(stage, await stage.godwit(config, { folder }), secrets, size)
  },
  baseline: {
    name: 'Mosquitto',
    async *measure(stage, sizes) {
      const secrets = new Map(userNames(sizes).map((name) => [name, randomBytes(18).toString('base64url')]))
      const files = {
        passwd: Array.from(secrets, ([name, password]) => `${name}:${mosquittoHash(password)}\n`).join(''),
        acl: 'pattern readwrite devices/%u/#\nuser backend\ntopic read devices/#\n',
      }
      const lines = ['password_file passwd', 'acl_file acl']
      for (const size of sizes) yield measureReturn(stage, await stage.mosquitto(lines, files), secrets, size)
    },
  },
}

function userNames(sizes) {
  return ['backend', ...Array.from({ length: sizes.at(-1).count }, (_, at) => `meter-${at}`)]
}

/** One round of PBKDF2, because godwit also has a fast hash for the passwords that it generates. */
function mosquittoHash(password) {
  const salt = randomBytes(12)
  return `$7$1$${salt.toString('base64')}$${pbkdf2Sync(password, salt, 1, 64, 'sha512').toString('base64')}`
}

async function measureReturn(stage, broker, secrets, { count }) {
  const connect = (name, password = secrets.get(name)) => stage.device(broker.port, name, { password })
  const backend = await connect('backend')
  await backend.subscribe('devices/+/telemetry', 0)
  const devices = []
  const figures = await stage.meter.once(cpuOf(broker), count, () =>
    inLanes(count, 200, async (at) => {
      devices[at] = await connect(`meter-${at}`)
      await devices[at].subscribe(`devices/meter-${at}/commands`, 1)
    }),
  )

  // The rules deny the first message.
  await devices[0].publish(1, () => ['devices/meter-1/telemetry', 'forged'])
  await Promise.all(devices.map((device) => device.publish(1, () => [`devices/${device.clientId}/telemetry`, 'on'])))
  await backend.expect(count)
  await assert.rejects(connect('backend', 'wrong'))
  await broker.stop()
  return figures
}

/** Each site has a rule with a `clientIdPattern`. No cached decision applies to a new topic. */
const patternRules = {
  title: 'Publish to new topics, with pattern rules',
  unit: 'message',
  sizes: (scaled) => [sizeOf(scaled(100), 'rules'), sizeOf(scaled(3000), 'rules', cpuAtMost(3))],
  async *measure(stage, sizes) {
    for (const { count: length } of sizes) {
      const permissions = Array.from({ length }, (_, site) => ({
        effect: 'allow',
        who: { clientIdPattern: `^site${site}-[a-z0-9]+$` },
        actions: allActions,
        topics: [`sites/${site}/#`],
      }))
      const broker = await stage.godwit({ permissions })
      const backend = await stage.device(broker.port, 'site0-backend')
      await backend.subscribe('sites/0/#', 0)
      const meter = await stage.device(broker.port, 'site0-meter')
      let topics = 0
      yield stage.meter.sustained(cpuOf(broker), 20, async (count) => {
        await meter.publish(count, () => [`sites/0/${topics++}`, 'on'])
        await backend.expect(count)
      })
      await broker.stop('SIGKILL')
    }
  },
  baseline: { name: 'the small size' },
}

export const accessRows = { passwords, 'pattern-rules': patternRules }
