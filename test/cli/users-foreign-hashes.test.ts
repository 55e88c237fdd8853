import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { parseUsers } from '../../src/clients/access/login/users-file.ts'
import { AuthFiles } from '../support/auth.ts'
import { storingBroker } from '../support/stored-access.ts'
import { godwit } from './godwit.ts'

const rows = JSON.parse(readFileSync('test/clients/access/foreign-hashes.json', 'utf8')) as [
  string,
  string,
  string,
  string,
][]
const csv = ['name,password_hash', ...rows.map((row, at) => `u${at},"${row[3]}"`)].join('\n')

test.each([
  ['devices.csv', csv],
  ['passwords', rows.map((row, at) => `u${at}:${row[3]}`).join('\n')],
])('the import of %s copies the hashes of other programs to a users file', async (name, text) => {
  const files = new AuthFiles()
  const file = files.write('users.yaml', '')
  expect(await godwit(['users', 'import', files.write(name, text), '--file', file])).toMatchObject({ code: 0 })
  const users = parseUsers(readFileSync(file, 'utf8'), [])
  expect(rows.map((_, at) => users.get(`u${at}`)?.password?.text)).toEqual(rows.map((row) => row[3]))
})

test('stored users log in with imported hashes of other programs', { tags: ['slow'] }, async () => {
  const { run, connect, files } = await storingBroker()
  expect(await run(['users', 'import', '--stored', files.write('devices.csv', csv)])).toMatchObject({ code: 0 })
  const { out } = await run(['users', 'ls', '--no-headers'])
  for (const [at, [, algorithm, password]] of rows.entries()) {
    expect(out).toContain(`u${at}\t${algorithm}\t`)
    if (password !== '') await connect(`u${at}`, password)
  }
})
