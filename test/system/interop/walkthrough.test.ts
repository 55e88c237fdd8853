// @run slow first
// The ten first pages of the manual, in the order of the index, on one server.
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { makeCertificates } from '../../support/certificates.ts'
import { receiver } from '../../support/http-outputs.ts'
import { OperatorGuide } from '../../support/operator-guide.ts'
import { freePort, root, run } from '../../support/program.ts'
import { psql } from '../../support/service-guide.ts'
import { startPostgres } from '../postgres/server.ts'
import { blocksOf, WalkthroughServer } from './walkthrough-server.ts'

type Scene = Awaited<ReturnType<typeof prepare>>
type Step = (scene: Scene, text: string) => Promise<void>

const patient = { timeout: 30_000 }
const textOf = (page: string): string => readFileSync(join(root, page), 'utf8')
const example = (text: string, language: string): string => blocksOf(text).find(([one]) => one === language)![1]
const asPrinted: Step = ({ server }, text) => server.work(text)

/** The parts of a text before and after a heading. */
function splitAt(text: string, heading: string): [string, string] {
  const at = text.indexOf(`\n## ${heading}\n`)
  expect(at, heading).toBeGreaterThan(0)
  return [text.slice(0, at), text.slice(at)]
}

async function webhook(): Promise<{ url: string; events: () => Record<string, unknown>[] }> {
  const { url, requests } = await receiver()
  return { url, events: () => requests.map(({ body }) => JSON.parse(String(body)) as Record<string, unknown>) }
}

async function prepare() {
  const postgres = await startPostgres()
  const [alerts, outcomes, chat] = [await webhook(), await webhook(), await webhook()]
  const site = `127.0.0.1:${await freePort()}`
  const server = new WalkthroughServer(postgres.url, (text) =>
    text
      .replaceAll(':5432/', `:${postgres.port}/`)
      .replaceAll('https://example.com/alerts', alerts.url)
      .replaceAll('https://example.com/outcomes', outcomes.url)
      .replace(/https:\/\/(chat|ntfy)\.example\.com/g, chat.url)
      .replaceAll('https://mqtt.example.com', `https://${site}`)
      .replace(/mqtt\.example\.com|0\.0\.0\.0(?=:)/g, '127.0.0.1')
      .replace('listen 443', `listen ${site}`),
  )
  const { cert, key } = await makeCertificates()
  server.save('ca.pem', cert)
  server.save('fullchain.pem', cert)
  server.save('privkey.pem', key)
  server.save('password.txt', 'DATABASE_PASSWORD\n')
  const rows = async (): Promise<string> =>
    (await psql(postgres.url, '\\connect iot\nselect device, kwh from readings')).replace(/ +$/gm, '')
  return { server, site, cert, alerts, outcomes, rows }
}

// test/system/process/install.long.test.ts runs the installation.
async function quickStart(): Promise<void> {
  const laptop = new OperatorGuide()
  await laptop.follow('docs/guides/quick-start.md', (text) =>
    splitAt(text, 'Next steps')[0].replace(/```sh\nnpm [^`]*```/, ''),
  )
  await laptop.killBrokers()
}

const fleetSetup: Step = async ({ server, site, cert, rows }, text) => {
  const [setup, check] = splitAt(text, 'Check the result')
  await server.work(setup)
  const dashboard = async (): Promise<string> => {
    const options = ['--silent', '--show-error', '--fail', '--noproxy', '*', '--cacert', 'ca.pem']
    const { out, err } = await run('curl', [...options, `https://${site}/godwit/`], { cwd: server.folder })
    return out + err + server.nginx!.err.text
  }
  await expect.poll(dashboard, patient).toMatch(/<title>godwit/)
  const options = { ca: cert, protocolVersion: 5 } as const
  const wsOptions = { origin: `https://${site}` }
  const backend = await server.logIn(`wss://${site}/godwit/mqtt`, 'backend', { ...options, wsOptions })
  await backend.subscribeAsync('devices/#')
  const meter = await server.logIn(await server.onFreePorts('mqtts://127.0.0.1:8883'), 'meter-1', options)
  for (const client of [backend, meter]) {
    const published = client.publishAsync('devices/meter-2/telemetry', '{"kwh":0}', { qos: 1 })
    await expect(published).rejects.toThrow('Not authorized')
  }
  await meter.endAsync()

  await server.work(check)
  await expect.poll(() => backend.received).toEqual(['devices/meter-1/telemetry {"kwh":21.5}'])
  await expect.poll(rows, patient).toContain(`${example(check, 'text')}\n(1 row)`)
  await backend.endAsync()
}

const deviceRegistry: Step = async ({ server, alerts }, text) => {
  await server.work(text)
  const [interval] = splitAt(splitAt(text, 'Set the reporting interval')[1], 'Attributes')
  const first = (name: string): object | undefined =>
    alerts.events().find(({ event, id }) => event === name && id === 'meter-1')
  await server.work(interval.replace('45m', '2s'))
  await expect.poll(() => first('silent'), patient).toBeDefined()
  const printed = JSON.parse(example(text, 'json')) as object
  const time = expect.any(String) as string
  expect(first('silent')).toEqual({ ...printed, lastMessage: time, time })
  expect(Object.keys(first('silent')!)).toEqual(Object.keys(printed))
  await server.type(/^godwit pub -i meter-1 .*/m.exec(text)![0])
  await expect.poll(() => first('active'), patient).toMatchObject({ attributes: { site: 'north', firmware: '1.2' } })
  await server.work(interval)
}

const rollouts: Step = async ({ server, outcomes }, text) => {
  await server.work(text)
  // The page adds its webhook last, so its commands are sent once more, under new names.
  const [commands] = splitAt(text, 'Send commands from a backend')
  await server.work(commands.replace(/self-test|firmware-2\.1/g, '$&-again'))
  const states = (): string[] => outcomes.events().map(({ id, state }) => `${String(id)} ${String(state)}`)
  await expect
    .poll(() => states().toSorted(), patient)
    .toEqual(['meter-1 acknowledged', 'meter-1 answered', 'meter-2 cancelled', 'meter-3 cancelled'])
  const printed = JSON.parse(example(text, 'json')) as object
  const answered = outcomes.events()[1]!
  expect(Object.keys(answered)).toEqual(Object.keys(printed))
  expect(printed).toEqual({ ...answered, command: 'ID', time: '2026-03-01T12:00:00.000Z' })
}

const backup: Step = async ({ server }, text) => {
  const [create, restore] = splitAt(text, 'Restore a backup')
  await server.work(create)
  // Only the restore can bring the message back.
  await server.type('godwit retained set devices/meter-1/status changed --qos 1')
  await server.work(restore)
}

// test/system/process/upgrade.long.test.ts upgrades from the earlier release.
const upgrade: Step = async ({ server }, text) => {
  await server.work(text)
  await server.type('godwit retained get devices/meter-1/status # prints "2.1"')
}

const steps: Record<string, Step> = {
  'docs/guides/quick-start.md': quickStart,
  'docs/guides/deployment.md': ({ server }, text) => server.work(splitAt(text, 'systemd')[0]),
  'docs/guides/fleet-setup.md': fleetSetup,
  'docs/guides/authorization.md': asPrinted,
  'docs/guides/device-registry.md': deviceRegistry,
  'docs/guides/ota-rollouts.md': rollouts,
  'docs/guides/monitoring.md': asPrinted,
  'docs/guides/backup.md': backup,
  'docs/guides/upgrade.md': upgrade,
  'docs/guides/troubleshooting.md': asPrinted,
}

test('the ten first pages work in order, as printed', { timeout: 600_000 }, async () => {
  const path = [...textOf('docs/README.md').matchAll(/^\d+\. \[[^\]]+\]\(([^)]+)\)/gm)].map(([, at]) => `docs/${at}`)
  expect(path).toEqual(Object.keys(steps))
  const scene = await prepare()
  for (const [page, step] of Object.entries(steps)) await step(scene, textOf(page))

  // The output still works after the restore and the upgrade, and has repeated no row.
  await scene.server.work(splitAt(textOf('docs/guides/fleet-setup.md'), 'Check the result')[1])
  await expect.poll(scene.rows, patient).toContain('(4 rows)')
  // The service cannot write to /etc/godwit, so no page may rely on a file that the broker creates there.
  const installed = ['broker.key', 'broker.pem', 'godwit.yaml', 'postgres.password', 'users.yaml']
  expect(readdirSync(join(scene.server.folder, 'etc/godwit')).toSorted()).toEqual(installed)
})
