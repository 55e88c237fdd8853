import { createHash } from 'node:crypto'
import { connectAsync } from 'mqtt'
import { expect, test } from 'vitest'
import { emqxHashText } from '../../../src/clients/access/login/hash-formats.ts'
import { godwit } from '../../cli/godwit.ts'
import { AuthFiles } from '../../support/auth.ts'
import { Cluster, type Node } from '../../support/cluster.ts'
import { main } from '../../support/program.ts'
import { buildRelease, hasRelease, release080 } from '../../support/releases.ts'

const digest = createHash('sha256').update('secretsalt').digest()
const hash = emqxHashText('sha256', 'suffix', Buffer.from('salt'), digest)

test.skipIf(!hasRelease(release080))(
  'EMQX hashes are stored only after the last node of 0.8.0 is upgraded',
  { timeout: 300_000 },
  async () => {
    const files = new AuthFiles()
    const old = await buildRelease(release080)
    const cluster = await Cluster.start(
      ['a', 'b'],
      (name) => ({ host: '127.0.0.1', commandPrefix: [], main: name === 'a' ? old : main }),
      ['--config', files.write('godwit.yaml', 'auth: { stored: true }\n')],
    )
    const [a, b] = [cluster.node('a'), cluster.node('b')]
    const run = (...args: string[]) => godwit([...args, '--data', b.data])
    const csv = (name: string, fields: string) =>
      files.write(`${name}.csv`, `user_id,password_hash,salt\n${name},${fields}\n`)
    const importing = ['users', 'import', '--stored', '--hash']
    const emqx = [...importing, 'sha256', '--salt-position', 'suffix', csv('meter', `${digest.toString('hex')},salt`)]
    const definitions = { schemaVersion: 1, storedUsers: { meter: { password: hash } } }
    const expectAccepted = async ({ url }: Node, username: string) =>
      (await connectAsync(url, { username, password: 'secret', reconnectPeriod: 0 })).endAsync()

    for (const args of [
      emqx,
      [...emqx, '--dry-run'],
      ['users', 'import', '--stored', files.write('passwd', `meter:${hash}\n`)],
      ['users', 'import', '--stored', files.write('more.yaml', `users:\n  meter: { password: '${hash}' }\n`)],
      ['defs', 'import', '--yes', files.write('defs.json', JSON.stringify(definitions))],
    ]) {
      const { code, err } = await run(...args)
      expect([code === 0, err], args.join(' ')).toEqual([false, expect.stringContaining('first upgrade a')])
    }
    expect(await b.ask('/v1/users')).toMatchObject({ items: [] })

    // Plain passwords get a hash that 0.8.0 can verify.
    expect(await run(...importing, 'plain', csv('pump', 'secret,'))).toMatchObject({ code: 0 })
    await expectAccepted(a, 'pump')

    await a.stop()
    expect((await run(...emqx)).err).toContain('first upgrade a')
    a.main = main
    await a.start()
    await cluster.untilConnected()
    await expect.poll(() => run(...emqx), { timeout: 30_000 }).toMatchObject({ code: 0 })
    await expectAccepted(a, 'meter')
  },
)
