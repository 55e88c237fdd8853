import { expect, test, vi } from 'vitest'
import { localCalls } from '../../src/admin/http/requests.ts'
import { api } from '../../src/admin/api/index.ts'
import { parseCsvUsers } from '../../src/fleet/devices/csv/reader.ts'
import { hash, storingBroker } from '../support/stored-access.ts'

async function start() {
  const broker = await storingBroker()
  const call = localCalls(() => broker.node.api)
  const read = (file: string | Buffer) => call(api.userCsv.read, { content: Buffer.from(file).toString('base64') })
  const send = async (
    file: string,
    options: { replace?: boolean; generate?: boolean; rotate?: boolean; keepOld?: string; dryRun?: boolean } = {},
  ) => call(api.userCsv.import, { users: (await read(file)).users, ...options })
  const names = async () => (await call(api.access.users, { stored: true })).items.map(({ name }) => name)
  return { ...broker, call, read, send, names }
}

test('a dry run stores nothing, and its generated passwords can be imported', async () => {
  const { call, send, names, connect } = await start()
  const file = `name,password,site\nlamp,,north\npump,its own,\nfan,${hash},\n`
  const { users } = await send(file, { generate: true, dryRun: true })
  expect(users.map(({ change, password }) => [change, password?.length])).toEqual([
    ['new', 32],
    ['new', undefined],
    ['new', undefined],
  ])
  expect(await names()).toEqual([])

  const password = users[0]!.password!
  await call(api.userCsv.import, { users: [{ line: 2, name: 'lamp', user: { password, generated: true } }] })
  expect((await send(file)).users).toEqual([
    { name: 'pump', change: 'new' },
    { name: 'fan', change: 'new' },
    { name: 'lamp', change: 'attributes' },
  ])
  expect((await send(file, { generate: true })).users).toEqual([])
  await connect('lamp', password)
  await connect('pump', 'its own')

  expect((await send('name\nlamp\n', { replace: true, generate: true })).users).toEqual([])
  await expect(send('name\nlamp\n', { rotate: true })).rejects.toThrow('rotate: requires replace and generate')
  const again = await send('name\nlamp\n', { replace: true, generate: true, rotate: true, dryRun: true })
  expect(again).toMatchObject({
    users: [{ change: 'changed', locksOut: true }],
    preview: { disconnected: 1, clients: ['lamp-1'] },
  })
  await send('name,groups\nlamp,lamps\n', { replace: true })
  expect((await call(api.access.users, { group: 'lamps' })).items).toMatchObject([{ name: 'lamp' }])
  await connect('lamp', password)
})

test('rows that cannot be imported are named by their lines, and keep the others from being stored', async () => {
  const { call, send, names } = await start()
  await send(`name,password\nold,${hash}\n`)
  const file = `name,password,groups\nnew,${hash},\nann,${hash},\nempty,,\nold,,lamps\n`
  expect((await send(file, { dryRun: true })).faults.map(({ line, message }) => `${line} ${message}`)).toEqual([
    expect.stringMatching(/^3 "ann" is defined in a file/),
    expect.stringMatching(/^4 "empty" has no password/),
    expect.stringMatching(/^5 "old" already exists/),
  ])
  await expect(send(file)).rejects.toThrow('line 3: ')
  const weak = { line: 2, name: 'weak', user: { password: '1234', generated: true } }
  await expect(call(api.userCsv.import, { users: [weak] })).rejects.toThrow('marked as generated')
  await expect(call(api.userCsv.import, { users: [weak, weak] })).rejects.toThrow('given twice')
  expect(await names()).toEqual(['old'])
})

test('a file is decoded as by the command, or refused with the remedy', async () => {
  const { read } = await start()
  const users = [{ line: 2, name: 'Küche', user: { password: 'x' } }]
  const text = 'name\tpassword\r\nKüche\tx\r\n'
  expect(await read(Buffer.from(`\ufeff${text}`, 'utf16le'))).toMatchObject({ users, guessedEncoding: false })
  expect(await read(Buffer.from(text, 'latin1'))).toMatchObject({ users, guessedEncoding: true })
  expect(await read('name\na\na\n')).toMatchObject({ users: [], faults: [{ line: 3 }] })
  expect(await read('')).toMatchObject({ users: [], faults: [{ line: 1 }] })
  for (const [file, remedy] of [
    ['PK\x03\x04\0', 'save its sheet as CSV'],
    [Buffer.from(text, 'utf16le'), 'save it as UTF-8'],
    ['a\n'.repeat(50_001), 'use godwit users import'],
    [`name\n${','.repeat(100_001)}`, 'line 2 has more than'],
  ] as const)
    await expect(read(file)).rejects.toThrow(remedy)
})

test('the limits of an upload follow the memory limit, and bound its columns', async () => {
  const { read, node } = await start()
  const file = (lines: number, cells: string) =>
    `name${cells.replace(/,[^,]*/g, (_, at: number) => `,c${at}`)}\n` +
    Array.from({ length: lines - 1 }, (_, at) => `u${at}${cells}\n`).join('')
  await expect(read(file(2, ',x'.repeat(1000)))).rejects.toThrow('line 1 has more than 1000 columns')
  await expect(read(`name\na${',"\n"'.repeat(1000)}`)).rejects.toThrow('line 2 has more than 1000 columns')
  expect((await read(file(2, ',x'.repeat(999)))).users).toHaveLength(1)

  const large = [
    [file(300, `,${'x'.repeat(250)}`), 'exceeds 64 KiB'],
    [file(513, ''), 'more than 512 lines'],
    [file(257, ',x'.repeat(7)), 'more than 2048 cells'],
  ] as const
  for (const [text] of large) expect((await read(text)).faults).toEqual([])
  vi.spyOn(node.broker.parts.memory, 'limitBytes', 'get').mockReturnValue(68 * 2 ** 20)
  for (const [text, limit] of large) await expect(read(text)).rejects.toThrow(limit)
  expect((await read(file(512, ',x,x,,,,'))).users).toHaveLength(511)
})

test('a hash of Django or Spring is never taken for a password or an attribute', () => {
  const tail = 'a'.repeat(44)
  for (const text of [`scrypt$16384$salt$8$5$${tail}`, `{pbkdf2}${tail}`, '{noop}secret', '{bcrypt}$2a$10$cut']) {
    expect(parseCsvUsers(`name,password\nann,${text}\n`).faults, text).toMatchObject([{ line: 2 }])
    expect(parseCsvUsers(`name,note\nann,${text}\n`).attributes, text).toEqual([])
  }
})

test.each([63, 64, 65, 200])('the lines of %i rows stay right between the steps of the reader', (count) => {
  const rows = Array.from({ length: count }, (_, at) => `ü${at},"a\nb"\n${at % 5 === 0 ? '\n' : ''}`)
  const text = `name,note\n${rows.join('')}`
  const expected = text.split('\n').flatMap((line, at) => (line.startsWith('ü') ? [[at + 1, line.split(',')[0]]] : []))
  for (const whole of [text, text.trimEnd()])
    expect(parseCsvUsers(whole).users.map(({ line, name }) => [line, name])).toEqual(expected)
  expect(parseCsvUsers(`${text}x,"open\n`).faults).toMatchObject([{ line: text.split('\n').length }])
})

test('replaced passwords can be kept, unless an earlier one is still valid', async () => {
  const { send, connect } = await start()
  const { users } = await send('name\nlamp\n', { generate: true })
  const options = { replace: true, generate: true, keepOld: '7d' }
  await send('name\nlamp\n', options)
  await connect('lamp', users[0]!.password!)
  const { faults } = await send('name\nlamp\n', { ...options, dryRun: true })
  expect(faults).toEqual([{ line: 2, message: expect.stringContaining('already has an old password') as unknown }])
})
