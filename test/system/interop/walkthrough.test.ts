// @run slow first
// The three first pages of the manual, in the order of the index. A backup and an upgrade follow on the same server.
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

/** The parts of a text before and after a heading. */
function splitAt(text: string, heading: string): [string, string] {
  const at = text.indexOf(`\n## ${heading}\n`)
  expect(at, heading).toBeGreaterThan(0)
  return [text.slice(0, at), text.slice(at)]
}

async function prepare() {
  const postgres = await startPostgres()
  const chat = await receiver()
  const site = `127.0.0.1:${await freePort()}`
  const server = new WalkthroughServer(postgres.url, (text) =>
    text
      .replaceAll(':5432/', `:${postgres.port}/`)
      .replace('https://chat.example.com/hooks/KEY', chat.url)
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
  const chatTexts = (): string[] => chat.requests.map(({ body }) => (JSON.parse(String(body)) as { text: string }).text)
  return { server, site, cert, chatTexts, rows }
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
  // The guide to deployment installs the package with the same commands.
  expect(example(textOf('docs/guides/deployment.md'), 'sh')).toBe(example(setup, 'sh'))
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

const fleetOperation: Step = async ({ server, site, chatTexts }, text) => {
  // A reader waits for the alarm before looking at the dead letter.
  const at = text.indexOf('```sh\ngodwit dlq ls')
  expect(chatTexts()).toEqual([])
  await server.work(text.slice(0, at))
  const alarm = new RegExp(`dead letter.*\nWhat to do: .+\nhttps://${site}/godwit/$`)
  await expect.poll(chatTexts, patient).toContainEqual(expect.stringMatching(alarm))
  await server.work(text.slice(at))
}

const backup: Step = async ({ server }, text) => {
  const [create, restore] = splitAt(text, 'Restore a backup')
  await server.type('godwit retained set devices/meter-1/status saved --qos 1')
  await server.work(create)
  // Only the restore can bring the message back.
  await server.type('godwit retained set devices/meter-1/status changed --qos 1')
  await server.work(restore)
  await server.type('godwit retained get devices/meter-1/status # prints "saved"')
}

// test/system/process/upgrade.long.test.ts upgrades from the earlier release.
const upgrade: Step = async ({ server }, text) => {
  await server.work(text)
  await server.type('godwit retained get devices/meter-1/status # prints "saved"')
}

const steps: Record<string, Step> = {
  'docs/guides/quick-start.md': quickStart,
  'docs/guides/fleet-setup.md': fleetSetup,
  'docs/guides/fleet-operation.md': fleetOperation,
  'docs/guides/backup.md': backup,
  'docs/guides/upgrade.md': upgrade,
}

test('the three first pages, a backup and an upgrade work as printed', { timeout: 600_000 }, async () => {
  const path = [...textOf('docs/README.md').matchAll(/^\d+\. \[[^\]]+\]\(([^)]+)\)/gm)].map(([, at]) => `docs/${at}`)
  expect(path).toEqual(Object.keys(steps).slice(0, 3))
  const scene = await prepare()
  for (const [page, step] of Object.entries(steps)) await step(scene, textOf(page))

  // The output still works after the restore and the upgrade, and has repeated no row.
  await scene.server.work(splitAt(textOf('docs/guides/fleet-setup.md'), 'Check the result')[1])
  await expect.poll(scene.rows, patient).toContain('(2 rows)')
  // The service cannot write to /etc/godwit, so no page may rely on a file that the broker creates there.
  const installed = ['broker.key', 'broker.pem', 'godwit.yaml', 'postgres.password', 'users.yaml']
  expect(readdirSync(join(scene.server.folder, 'etc/godwit')).toSorted()).toEqual(installed)
})
