import { cpSync, readdirSync, readFileSync, rmSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import mqtt from 'mqtt'
import { expect, test } from 'vitest'
import { Program, readListeners, root, temporary } from '../../support/program.ts'

// A package manager replaces the files first, and restarts the service afterwards.
test('a broker serves its clients and stops cleanly after an update has replaced its files', async () => {
  const installed = temporary()
  for (const path of ['package.json', 'dist/main.js', 'dist/command'])
    cpSync(join(root, path), join(installed, path), { recursive: true })
  symlinkSync(join(root, 'node_modules'), join(installed, 'node_modules'))
  const flags = ['--data', temporary(), '--listen', 'tcp://127.0.0.1:0', '--admin', '127.0.0.1:0']
  const program = new Program(process.execPath, [join(installed, 'dist/main.js'), 'start', ...flags])
  const { port } = await readListeners(program)

  rmSync(join(installed, 'dist'), { recursive: true })
  const client = await mqtt.connectAsync({ host: '127.0.0.1', port, clientId: 'a', clean: false, reconnectPeriod: 0 })
  await client.subscribeAsync('in', { qos: 1 })
  const received = new Promise((resolve) => client.on('message', (_, payload) => resolve(String(payload))))
  await client.publishAsync('in', '7', { qos: 1 })
  expect(await received).toBe('7')
  await client.endAsync()

  program.signal('SIGTERM')
  const { code, err } = await program.ended()
  expect([code, err]).toEqual([0, expect.not.stringMatching(/error/i)])
})

test('a broker imports its own modules only through lazyModule', () => {
  const names = readdirSync(join(root, 'src'), { recursive: true, encoding: 'utf8' }).filter(
    (name) => name.endsWith('.ts') && !/^(main\.ts|cli\/|admin\/web\/)/.test(name),
  )
  const direct = names.filter((name) => {
    const source = readFileSync(join(root, 'src', name), 'utf8').replace(/lazyModule\((.+\)$|.*\n( .*\n)*\))/gm, '')
    return /\bimport\('\./.test(source)
  })
  expect(direct).toEqual([])
})
