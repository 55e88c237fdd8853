// @run first
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { expect, test } from 'vitest'
import { run, startGodwit, temporary } from '../../support/program.ts'
import { casesOf, certificateFiles } from './kit.ts'

// Debian's paho-mqtt, the client library of Home Assistant. The tests are in paho_client.py.

const script = fileURLToPath(new URL('paho_client.py', import.meta.url))
const scenarios = ['payloads', 'retained', 'burst', 'wills', 'sessions', 'volume']

for (const [at, version] of ['3.1', '3.1.1', '5'].entries())
  for (const [transport, scheme] of casesOf(at, [
    ['tcp', 'tcp'],
    ['tcp', 'tls'],
    ['websockets', 'ws'],
    ['websockets', 'wss'],
  ] as const))
    test(`paho ${version} over ${scheme}`, { tags: transport === 'tcp' ? ['full'] : [] }, async () => {
      const folder = temporary()
      const { cert } = await certificateFiles(folder)
      const file = join(folder, 'godwit.yaml')
      const tls = scheme === 'tls' || scheme === 'wss' ? ', tls: { cert: cert.pem, key: key.pem }' : ''
      writeFileSync(file, `listeners: [{ url: '${scheme}://127.0.0.1:0'${tls} }]\n`)
      const { program, port } = await startGodwit(['--config', file])
      const args = [script, '127.0.0.1', String(port), version, transport, ...(tls ? [cert] : [])]
      const { code, out, err } = await run('/usr/bin/python3', args)
      expect({ code, err, lines: out.trim().split('\n') }).toEqual({
        code: 0,
        err: '',
        lines: [...scenarios, ...(version === '5' ? ['properties'] : []), 'done'],
      })
      // The bursts outpace Python, so the broker applies backpressure, and rightly raises this alarm if it checks at that moment.
      const log = program.err.text.split('\n').filter((line) => !line.includes('"alarm":"slow-clients"'))
      expect(log.join('\n')).not.toMatch(/"level":"(warn|error)"/)
    })
