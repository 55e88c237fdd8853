import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { expect, test } from 'vitest'
import { startGodwit, temporary } from '../../support/program.ts'
import { succeeds } from './kit.ts'

const script = fileURLToPath(new URL('paho_queues.py', import.meta.url))
const configuration = `
listeners: [{ url: 'tcp://127.0.0.1:0' }]
queues: { jobs: { filter: 'job/#', allowQos0: true } }
streams: { history: { filter: 'job/#', maxAge: 7d } }
`

test.each(['3.1.1', '5'])('paho %s consumes from a queue and a stream', async (version) => {
  const file = join(temporary(), 'godwit.yaml')
  writeFileSync(file, configuration)
  const { port } = await startGodwit(['--config', file])
  const out = await succeeds('/usr/bin/python3', ['-B', script, '127.0.0.1', String(port), version, 'tcp'])
  expect(out.trim().split('\n')).toEqual([
    'queue a0 b0',
    'queue a2 b2',
    'queue a1 b1',
    'group a0 b0 a2 b2 a1 b1',
    ...(version === '5' ? ['stream a1 b1'] : []),
  ])
})
