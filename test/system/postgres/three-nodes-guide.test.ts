// @run full
import { appendFileSync, cpSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { makeCertificates } from '../../support/certificates.ts'
import { freePort, godwit } from '../../support/program.ts'
import { psql, ServiceGuide } from '../../support/service-guide.ts'
import { startPostgres, startStandby } from './server.ts'

test(
  'in the set-up with three nodes, a message survives the loss of a standby and of its node, and the node is replaced',
  { tags: ['full'] },
  async () => {
    const certificates = await makeCertificates()
    const postgres = await startPostgres(certificates)
    const standby = await startStandby(postgres, 'pg2', certificates)
    const servers = [postgres, standby, await startStandby(postgres, 'pg3', certificates)]
    const links = [await freePort(), await freePort(), await freePort()]
    const listeners = [await freePort(), await freePort(), await freePort()]
    const machine = (name: string, number: number): ServiceGuide => {
      const guide = new ServiceGuide('docs/guides/high-availability.md', (text) =>
        text
          .replace('node: a', `node: ${name}`)
          .replace('listen: 10.0.0.1', `listen: 10.0.0.${number}`)
          .replace('0.0.0.0:1883', `127.0.0.1:${listeners[number - 1]}`)
          .replace(/10\.0\.0\.(\d):7001/g, (_, host: string) => `127.0.0.1:${links[Number(host) - 1]}`)
          .replace(/-h 10\.0\.0\.(\d)/g, (_, host: string) => `-h 127.0.0.1 -p ${listeners[Number(host) - 1]}`)
          .replace(/pg(\d)\.example\.com/g, (_, host: string) => `127.0.0.1:${servers[Number(host) - 1]!.port}`)
          .replace('verify-full', 'verify-full&sslrootcert=ca.pem'),
      )
      guide.save('ca.pem', certificates.cert)
      guide.save('password.txt', 'DATABASE_PASSWORD\n')
      return guide
    }
    const [a, b, c] = [machine('a', 1), machine('b', 2), machine('c', 3)]
    const start = async (other: ServiceGuide): Promise<void> => {
      cpSync(join(a.folder, 'cluster-key'), join(other.folder, 'cluster-key'), { recursive: true })
      await other.followSection('Start each node')
    }
    const waitForThreeNodes = async ({ folder }: ServiceGuide): Promise<void> => {
      const status = async (subject: string): Promise<string> =>
        (await godwit([subject, 'status', '--data', 'data'], { cwd: folder }).ended()).out
      await expect.poll(() => status('cluster')).toMatch(/(\balive\b[^]*){2}/)
      await expect.poll(() => status('replica')).toMatch(/(\breplicating\b[^]*){3}/)
    }

    await psql(postgres.url, a.example('sql'))
    for (const { folder, query } of servers) {
      appendFileSync(join(folder, 'data/postgresql.conf'), a.example('ini'))
      await query('select pg_reload_conf()')
    }
    await expect
      .poll(() => postgres.query("select from pg_stat_replication where sync_state = 'quorum'"))
      .toHaveLength(2)
    await a.followSection('Create the cluster key')
    await Promise.all([a.followSection('Start each node'), start(b), start(c)])
    await waitForThreeNodes(c)
    await a.followSection('Check the cluster')
    await standby.stop()
    await a.followSection('Queue a message')
    await c.killBrokers()
    await a.followSection('Test a failover')

    const replacement = machine('c', 3)
    await start(replacement)
    await waitForThreeNodes(replacement)
  },
)
