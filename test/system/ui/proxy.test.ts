// @run full
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { connect } from 'node:net'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { makeCertificates } from '../../support/certificates.ts'
import { pages } from '../../support/markdown.ts'
import { freePort, Program, startGodwit, temporary } from '../../support/program.ts'
import { quickHash } from '../../support/auth.ts'
import { device } from './broker.ts'
import { Dashboard, press, shows, submit, useBrowser } from './browser.ts'

useBrowser()

const guides = { yaml: 'docs/guides/dashboard.md', nginx: 'docs/guides/fleet-setup.md' }
/** Chromium resolves this name to loopback, and the broker does not know it without `admin.publicUrl`. */
const host = 'dashboard.localhost'

test.each(['/godwit/', '/'])(
  'the documented nginx configuration serves the dashboard at %s',
  { tags: ['full'] },
  async (path) => {
    const folder = temporary()
    const data = join(folder, 'data')
    const [port, admin, webSocket] = [await freePort(), await freePort(), await freePort()]
    const example = (language: keyof typeof guides): string =>
      pages()
        .find(({ name }) => name === guides[language])!
        .examples.find((one) => one.language === language)!
        .text.replace(/:(18083|8083|1883)\b/g, (old) => `:${{ ':18083': admin, ':8083': webSocket }[old] ?? 0}`)
        .replaceAll('/etc/godwit/', '')
        .replaceAll('/godwit/', path)
        .replaceAll('https://example.com', `https://${host}:${port}`)
        .replace('mqtt.example.com', host)
        .replace('listen 443', `listen 127.0.0.1:${port}`)
    const { cert, key } = await makeCertificates()
    const temporaries = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map((name) => `${name}_temp_path .;`)
    const files = {
      'broker.pem': cert,
      'broker.key': key,
      'godwit.yaml': example('yaml'),
      'users.yaml': JSON.stringify({ users: { ann: { password: await quickHash('pw'), groups: ['admins'] } } }),
      'nginx.conf': `daemon off; master_process off; pid nginx.pid; events {}
      http { access_log off; ${temporaries.join(' ')} ${example('nginx')} }`,
    }
    for (const [name, text] of Object.entries(files)) writeFileSync(join(folder, name), text, { mode: 0o600 })
    const nginx = new Program('/usr/sbin/nginx', ['-p', folder, '-c', 'nginx.conf', '-e', 'stderr'])
    const broker = await startGodwit(['--config', 'godwit.yaml', '--data', data], { cwd: folder })
    const state = async (): Promise<string> => {
      const socket = connect(port, '127.0.0.1')
      return once(socket, 'connect')
        .then(
          () => 'listening',
          () => nginx.err.text,
        )
        .finally(() => socket.destroy())
    }
    await expect.poll(state).toBe('listening')

    const ui = await Dashboard.open(data)
    expect(ui.link).toContain(`https://${host}:${port}${path}#login=`)
    expect(await ui.page.context().cookies()).toMatchObject([{ path: `${path}v1`, secure: true, httpOnly: true }])
    // This figure comes from the event stream.
    const sensor = await device(`mqtt://127.0.0.1:${broker.port}`, 'sensor', 'from/browser', {
      username: 'ann',
      password: 'pw',
    })
    await shows(ui.main, 'Connected clients 1 ')

    await ui.follow('Test client')
    await submit(ui.main, 'Connect', { User: 'ann', Password: 'pw' })
    await submit(ui.card('Publish'), 'Publish', { Topic: 'from/browser', Payload: 'hi' })
    await expect.poll(() => sensor.payloads).toEqual(['hi'])

    ui.expectedErrors = /401/
    await press(ui.page.locator('body'), 'Log out')
    await shows(ui.main, 'Log in')
    expect(await ui.page.context().cookies()).toEqual([])
  },
)
