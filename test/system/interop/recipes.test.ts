import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import mqtt from 'mqtt'
import { expect, onTestFinished, test } from 'vitest'
import { parse } from 'yaml'
import type { OutputSummary } from '../../../src/admin/api/outputs.ts'
import { startPostgres } from '../postgres/server.ts'
import { receiver } from '../../support/http-outputs.ts'
import { freePort, startGodwit, temporary } from '../../support/program.ts'
import { Influxd, type Row } from './influxd.ts'

// Runs docs/guides/recipes.md as it is written. Only the addresses are replaced.

type Sections = Record<'outputs' | 'bridges', Record<string, Record<string, unknown>> | undefined>

const patience = { timeout: 30_000 }

const recipes = readFileSync('docs/guides/recipes.md', 'utf8')
  .split(/^## /m)
  .slice(1)
  .map((section) => {
    const block = (language: string) => new RegExp(`^\`\`\`${language}\n(.*?)\n\`\`\``, 'ms').exec(section)?.[1]
    const { outputs, bridges = {} } = parse(block('yaml')!) as Sections
    const [name, output] = Object.entries(outputs!)[0]!
    const [columns, , ...rows] = section.match(/^\|.*/gm)!.map((line) => line.split(/ *\| */).slice(1, -1))
    const messages = block('text')!
      .split('\n')
      // A topic may contain spaces if JSON follows it.
      .map((line) => (/^(.+?) (\[?\{.*)$/.exec(line) ?? /^(\S+) ?(.*)$/.exec(line)!).slice(1) as [string, string])
    const title = section.slice(0, section.indexOf('\n'))
    return { title, name, output, bridges, sql: block('sql'), messages, columns: columns!, rows }
  })

/** As the page writes a value. */
function cellOf(value: unknown, startMs: number): string {
  if (value === undefined || value === null) return ''
  if (value instanceof Date) return +value >= startMs ? '(arrival)' : value.toISOString().replace('.000', '')
  return typeof value === 'string' ? value : JSON.stringify(value)
}

async function connect(port: number) {
  const client = await mqtt.connectAsync({ host: '127.0.0.1', port, reconnectPeriod: 0 })
  onTestFinished(() => client.endAsync(true))
  return client
}

test('each recipe stores the rows that the page shows, without a dead letter or an alarm', async () => {
  const titles = ['Tasmota', 'Shelly', 'Zigbee2MQTT', 'ESPHome', 'Victron', 'rtl_433', 'ChirpStack', 'The Things Stack']
  expect(recipes.map(({ title }) => title)).toEqual(titles)
  const listen = ['--listen', 'tcp://127.0.0.1:0']
  const [postgres, influx, hook, remote] = await Promise.all([
    startPostgres(),
    Influxd.create(),
    receiver(),
    startGodwit(listen),
  ])
  const destinations: Record<string, { to: string; read(name: string): Promise<Row[]> }> = {
    'postgres:': { to: postgres.url, read: (name) => postgres.query(`select * from ${name}`) },
    'influxdb:': {
      to: influx.to,
      read: async (name) =>
        (await influx.query(`select * from ${name}`)).map((row) => ({ ...row, time: new Date(row.time as string) })),
    },
    'https:': {
      to: hook.url,
      read: () => Promise.resolve(hook.requests.map(({ body }) => JSON.parse(String(body)) as Row)),
    },
  }
  const destinationOf = (output: Row) => destinations[new URL(output.to as string).protocol]!

  const folder = temporary()
  const admin = { listen: `127.0.0.1:${await freePort()}`, tokenFile: 'token' }
  const config = { admin, outputs: {} as Row, bridges: {} as Row }
  for (const { name, output, bridges, sql } of recipes) {
    if (sql !== undefined) await postgres.query(sql)
    config.outputs[name] = { ...output, to: destinationOf(output).to }
    for (const [bridge, settings] of Object.entries(bridges)) {
      config.bridges[bridge] = { ...settings, url: `mqtt://127.0.0.1:${remote.port}` }
      if (settings.passwordFile) writeFileSync(join(folder, settings.passwordFile as string), 'key', { mode: 0o600 })
    }
  }
  writeFileSync(join(folder, 'godwit.yaml'), JSON.stringify(config))
  const broker = await startGodwit([...listen, '--config', join(folder, 'godwit.yaml')])
  const headers = { authorization: `Bearer ${readFileSync(join(folder, 'token'), 'utf8').trim()}`, connection: 'close' }
  const get = async <Answer>(path: string) =>
    (await (await fetch(`http://${admin.listen}/v1/${path}`, { headers })).json()) as Answer
  const summaryOf = (name: string) => get<OutputSummary>(`outputs/${name}`)
  const [local, bridged] = await Promise.all([connect(broker.port), connect(remote.port)])
  for (const name of Object.keys(config.bridges))
    await expect.poll(() => summaryOf(name), patience).toMatchObject({ state: 'running' })

  const startMs = Date.now() - 1000
  for (const { messages, bridges } of recipes)
    for (const [topic, payload] of messages)
      await (Object.keys(bridges).length > 0 ? bridged : local).publishAsync(topic, payload, { qos: 1 })

  for (const { title, name, output, columns, rows } of recipes) {
    const stored = async () => {
      const { state, lagMessages, deadLetters } = await summaryOf(name)
      const found = await destinationOf(output).read(name)
      const lines = found.map((row) => columns.map((column) => cellOf(row[column], startMs)).join(' | '))
      return { title, state, lagMessages, deadLetters, rows: lines.sort() }
    }
    const shown = rows.map((row) => row.join(' | ')).sort()
    await expect
      .poll(stored, patience)
      .toEqual({ title, state: 'running', lagMessages: 0, deadLetters: 0, rows: shown })
  }
  const { nodes } = await get<{ nodes: { alarms: { alarm: string }[] }[] }>('status')
  expect(nodes[0]!.alarms.filter(({ alarm }) => /output|letter/.test(alarm))).toEqual([])
})
