// @run full
import { createHmac, randomBytes } from 'node:crypto'
import { createServer } from 'node:https'
import { expect, test } from 'vitest'
import { makeCertificates } from '../../support/certificates.ts'
import { receiver } from '../../support/http-outputs.ts'
import { freePort, godwit, startGodwit, temporary } from '../../support/program.ts'
import { device } from './broker.ts'
import { press, shows, submit, useBrowser } from './browser.ts'
import { startSite } from './site.ts'

useBrowser()

test(
  'outputs from the form deliver to InfluxDB, Kafka, a broker and a signed webhook over TLS',
  { tags: ['full'] },
  async () => {
    const { cert, key } = await makeCertificates()
    const secret = randomBytes(32)
    const influx = await receiver((response) => response.writeHead(204).end())
    const hook = await receiver(undefined, createServer({ cert, key }))
    // A second broker is the remote broker, and its Kafka listener is the Kafka cluster.
    const kafka = `kafka://127.0.0.1:${await freePort()}`
    const data = temporary()
    const remote = await startGodwit(['--listen', 'tcp://127.0.0.1:0', '--listen', kafka, '--data', data])
    expect(await godwit(['streams', 'add', 'readings', '--data', data]).ended()).toMatchObject({ code: 0 })
    const remoteUrl = `mqtt://127.0.0.1:${remote.port}`
    const bridged = await device(remoteUrl, 'bridged', 'site/room/+')
    const produced = await device(remoteUrl, 'produced', '$stream/readings')
    const connectors = {
      influx: { to: `influxdb://127.0.0.1:${influx.port}/plant` },
      hook: { to: `https://127.0.0.1:${hook.port}/in`, ca: 'ca.pem', secretFile: 'hook.key' },
      kafka: { to: `${kafka}/readings` },
      remote: { to: remoteUrl },
    }
    const files = { 'ca.pem': cert, 'hook.key': `whsec_${secret.toString('base64')}\n` }
    const { ui, url } = await startSite({ connectors }, { files })

    const filter = { 'Topic filters': 'room/+' }
    const forms = {
      influx: { ...filter, Measurement: 'climate', 'Name of field 1': 'temp', 'Expression of field 1': 'payload.temp' },
      hook: { ...filter, Body: "{'celsius': payload.temp}" },
      kafka: { ...filter, Value: "'temp ' + string(payload.temp)" },
      remote: { 'Filters to send': 'room/+', 'Remote prefix': 'site/' },
    }
    for (const [connector, fields] of Object.entries(forms)) {
      await ui.follow('Outputs')
      await press(ui.main, 'New output')
      await submit(ui.main, 'Save', { 'Send to': connector, Name: connector, ...fields })
      await shows(ui.page.getByRole('status'), `${connector} was created.`)
      await shows(ui.page.locator('h1'), connector)
    }
    await (await device(url, 'sensor')).publishAsync('room/1', '{"temp":21.5}', { qos: 1 })

    await expect.poll(() => bridged.payloads).toEqual(['{"temp":21.5}'])
    await expect.poll(() => produced.payloads).toEqual(['temp 21.5'])
    await expect
      .poll(() => influx.requests.map(({ body }) => String(body)).join(''))
      .toMatch(/^climate,.*topic=room\/1.* temp=21\.5 \d+/)
    await expect.poll(() => hook.requests).toHaveLength(1)
    const { headers, body } = hook.requests[0]!
    const signed = [headers['webhook-id'], headers['webhook-timestamp'], body].join('.')
    expect(JSON.parse(String(body))).toEqual({ celsius: 21.5 })
    expect(headers['webhook-signature']).toBe(`v1,${createHmac('sha256', secret).update(signed).digest('base64')}`)
    await ui.follow('Outputs', 'hook')
    await shows(ui.card('Summary'), /State running .* Sent since start 1 /)
  },
)
