// @run slow
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { connect } from 'amqplib'
import { expect, onTestFinished, test } from 'vitest'
import { freePort, startGodwit, temporary } from '../support/program.ts'
import { godwit } from './godwit.ts'

/** @param file replaces the word FILE in a command */
async function start(file: string, settings = '') {
  const folder = temporary()
  const [config, data] = [join(folder, 'godwit.yaml'), join(folder, 'data')]
  const url = `amqp://127.0.0.1:${await freePort()}`
  writeFileSync(config, `listeners: [{ url: 'tcp://127.0.0.1:0' }, { url: '${url}' }]\n${settings}\n`)
  await startGodwit(['-c', config, '--data', data])
  const run = async (line: string, exit = 0): Promise<string> => {
    const words = line.split(' ').map((word) => (word === 'FILE' ? file : word))
    const { code, out, err } = await godwit([...words, '-c', config, '--data', data])
    expect(code, err).toBe(exit)
    return out + err
  }
  const open = async () => {
    const connection = await connect(`${url}/%2Fshop`)
    onTestFinished(() => connection.close())
    return connection.createConfirmChannel()
  }
  return { run, open }
}

test('the commands manage exchanges and bindings, and their export gives another broker the same routes', async () => {
  const file = join(temporary(), 'definitions.json')
  const source = await start(file, 'tenants: { shop: { virtualHost: /shop } }\nqueues: { jobs@shop: {} }')
  const binding = 'orders jobs --tenant shop --argument size:=2 --argument code=7'
  expect(await source.run('exchanges add orders --type headers --tenant shop')).toContain('was created')
  expect(await source.run(`bindings add ${binding}`)).toContain('was created')
  await source.run('exchanges add later --type x-delayed-message --argument x-delayed-type=fanout --tenant shop')
  await source.run('bindings add later orders --to-exchange --tenant shop')
  await source.run('queues add manual')
  await source.run('bindings add amq.direct manual --routing-key \u001b[2J')
  expect(await source.run('exchanges ls')).toMatch(/later\tshop\tx-delayed-message\t.*"fanout"/)
  expect(await source.run('bindings ls --exchange orders')).toContain('jobs\t{"code":"7","size":2}')
  expect(await source.run('bindings ls')).not.toContain('\u001b')
  const application = await source.open()
  await application.assertExchange('transient', 'fanout', { durable: false })
  await application.bindQueue('jobs', 'transient', '')
  await application.assertQueue('transient', { exclusive: true })
  await application.bindQueue('transient', 'orders', '')

  await source.run('defs export FILE')
  const exported = readFileSync(file, 'utf8')
  expect(exported).not.toContain('transient')
  await source.run('defs diff FILE')

  const target = await start(file)
  await target.run('defs import FILE --dry-run')
  writeFileSync(file, exported.replace('"headers"', '"x-random"'))
  expect(await target.run('defs import FILE', 5)).toContain('orders@shop')
  writeFileSync(file, exported.replace('"code"', '"x-match"'))
  expect(await target.run('defs import FILE', 3)).toContain('x-match')
  writeFileSync(file, exported)
  expect(await target.run('exchanges ls')).not.toContain('shop')
  expect(await target.run('defs import FILE')).toMatch(/warning: .*there is no queue "manual"/)
  await target.run('queues add manual')
  await target.run('exchanges add extra')
  await target.run('bindings add extra manual')
  expect(await target.run('defs import FILE --prune --yes')).toContain('made 3 changes')
  await target.run('defs diff FILE')
  const channel = await target.open()
  for (const size of [1, 2]) channel.publish('later', '', Buffer.from('job'), { headers: { size, code: '7' } })
  await channel.waitForConfirms()
  expect((await channel.checkQueue('jobs')).messageCount).toBe(1)

  await target.run(`bindings rm ${binding} --yes`)
  await target.run(`bindings rm ${binding} --yes`, 4)
  expect(await target.run('exchanges rm orders --tenant shop --yes')).toContain('deleted with 1 binding')
})
