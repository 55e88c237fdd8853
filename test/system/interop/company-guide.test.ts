// @run full
import { expect, test } from 'vitest'
import { startPostgres } from '../postgres/server.ts'
import { makeCertificates } from '../../support/certificates.ts'
import { freePort, Program, run } from '../../support/program.ts'
import { psql, ServiceGuide } from '../../support/service-guide.ts'

test(
  'in the company set-up, a reading over TLS reaches PostgreSQL and a client behind nginx',
  { tags: ['full'] },
  async () => {
    const postgres = await startPostgres()
    const [https, tls, webSocket, admin] = [await freePort(), await freePort(), await freePort(), await freePort()]
    const ports: Record<string, number> = { 8883: tls, 8083: webSocket, 18083: admin, 5432: postgres.port }
    const site = `127.0.0.1:${https}`
    const server = new ServiceGuide('docs/guides/fleet-setup.md', (text) =>
      text
        .replace(/\b(8883|8083|18083|5432)\b/g, (port) => String(ports[port]))
        .replaceAll('https://mqtt.example.com', `https://${site}`)
        .replace(/mqtt\.example\.com|0\.0\.0\.0/g, '127.0.0.1')
        .replace('listen 443', `listen ${site}`),
    )
    const { cert, key } = await makeCertificates()
    server.save('ca.pem', cert)
    server.save('fullchain.pem', cert)
    server.save('privkey.pem', key)
    server.save('password.txt', 'DATABASE_PASSWORD\n')
    await psql(postgres.url, server.example('sql'))
    await server.followSection('Configure the broker')

    const temporaries = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map((name) => `${name}_temp_path .;`)
    server.save(
      'nginx.conf',
      `daemon off; master_process off; pid nginx.pid; events {}
    http { access_log off; ${temporaries.join(' ')} ${server.example('nginx')} }`,
    )
    const nginx = new Program('/usr/sbin/nginx', ['-p', server.folder, '-c', 'nginx.conf', '-e', 'stderr'])
    const dashboard = async (): Promise<string> => {
      const options = ['--silent', '--show-error', '--fail', '--noproxy', '*', '--cacert', 'ca.pem']
      const { out, err } = await run('curl', [...options, `https://${site}/godwit/`], { cwd: server.folder })
      return out + err + nginx.err.text
    }
    await expect.poll(dashboard).toMatch(/<title>godwit/)
    const application = await server.logIn(`wss://${site}/godwit/mqtt`, 'ann', {
      ca: cert,
      protocolVersion: 5,
      wsOptions: { origin: `https://${site}` },
    })
    await application.subscribeAsync('sensors/#')
    const sensor = await server.logIn(`mqtts://127.0.0.1:${tls}`, 'sensor-7', { ca: cert, protocolVersion: 5 })
    for (const client of [application, sensor])
      await expect(client.publishAsync('sensors/sensor-8/telemetry', '{"temp":0}', { qos: 1 })).rejects.toThrow(
        'Not authorized',
      )

    await server.followSection('Check the result')
    await expect.poll(() => application.received).toEqual(['sensors/sensor-7/telemetry {"temp":21.5}'])
    const rows = async (): Promise<string> =>
      (await psql(postgres.url, '\\connect iot\nselect sensor, temperature from readings')).replace(/ +$/gm, '')
    await expect.poll(rows).toContain(`${server.example('text')}\n(1 row)`)
  },
)
