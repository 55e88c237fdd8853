// @run slow
import { X509Certificate } from 'node:crypto'
import { chmodSync, mkdirSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { issue, newKey } from '../../../../src/base/platform/identity/certificates.ts'
import {
  ClusterDirectory,
  initCluster,
  keyHash,
  parseJoinRequest,
} from '../../../../src/base/platform/identity/cluster-directory.ts'
import { certificateOwner } from '../../../../src/base/platform/identity/cluster-names.ts'
import { parseToken } from '../../../../src/base/platform/identity/join-token.ts'
import { cluster, folder, identity, publicKey } from './test-cluster.ts'

const hourMs = 3_600_000
const dayMs = 24 * hourMs

describe('init', () => {
  test('creates an authority for ten years and a secret, readable only by the owner', async () => {
    const { path, directory } = await cluster()
    expect(readdirSync(path).sort()).toEqual(['ca-key.pem', 'ca.pem', 'join-secret'])
    expect(statSync(path).mode & 0o777).toBe(0o700)
    for (const name of readdirSync(path)) expect(statSync(join(path, name)).mode & 0o777).toBe(0o600)
    const authority = new X509Certificate(directory.certificate)
    expect(authority.ca).toBe(true)
    expect(authority.verify(authority.publicKey)).toBe(true)
    expect(authority.publicKey.asymmetricKeyDetails?.namedCurve).toBe('prime256v1')
    expect(certificateOwner(authority)).toEqual({ clusterId: directory.clusterId, node: undefined })
    const days = (Date.parse(authority.validTo) - Date.now()) / dayMs
    expect([days > 3649, days <= 3650]).toEqual([true, true])
  })

  test('never overwrites files', async () => {
    const { path, directory } = await cluster()
    await expect(initCluster(path)).rejects.toThrow('already contains a cluster')
    expect(new ClusterDirectory(path).clusterId).toBe(directory.clusterId)
    const other = folder()
    writeFileSync(join(other, 'notes'), '')
    await expect(initCluster(other)).rejects.toThrow('is not empty')
    expect(readdirSync(other)).toEqual(['notes'])
  })
})

describe('a directory is refused if it', () => {
  test('has no identity', () => {
    expect(() => new ClusterDirectory(folder())).toThrow('create one with godwit cluster init')
  })

  test.skipIf(process.platform === 'win32')('is readable by others', async () => {
    const { path } = await cluster()
    chmodSync(join(path, 'join-secret'), 0o644)
    expect(() => new ClusterDirectory(path)).toThrow('other users of this machine can read')
  })

  test('is damaged', async () => {
    const { path } = await cluster()
    writeFileSync(join(path, 'ca.pem'), 'x')
    expect(() => new ClusterDirectory(path)).toThrow('is corrupt: restore it')
  })

  test("has a node certificate in place of the authority's", async () => {
    const { path, directory } = await cluster()
    writeFileSync(join(path, 'ca.pem'), await directory.issue('a', publicKey()))
    expect(() => new ClusterDirectory(path)).toThrow('is not a cluster CA certificate')
  })
})

describe("a node's certificate", () => {
  test('contains its name and cluster, and is signed by the authority', async () => {
    const { directory } = await cluster()
    const { certificate, key, authority, clusterId } = await identity({ node: 'a-1', directory })
    const parsed = new X509Certificate(certificate)
    expect(parsed.subjectAltName).toBe(`URI:godwit://${clusterId}/node/a-1, DNS:a-1`)
    expect(parsed.ca).toBe(false)
    expect(parsed.checkIssued(new X509Certificate(authority))).toBe(true)
    expect(parsed.verify(new X509Certificate(authority).publicKey)).toBe(true)
    expect(directory.clusterId).toBe(clusterId)
    expect(key).toContain('PRIVATE KEY')
  })

  test('is stored in the data directory, readable only by the owner, and used again', async () => {
    const { directory } = await cluster()
    const data = folder()
    const first = await identity({ directory, data })
    expect(readdirSync(join(data, 'cluster')).sort()).toEqual(['ca.pem', 'node-key.pem', 'node.pem'])
    expect(statSync(join(data, 'cluster')).mode & 0o777).toBe(0o700)
    for (const name of readdirSync(join(data, 'cluster')))
      expect(statSync(join(data, 'cluster', name)).mode & 0o777).toBe(0o600)
    expect(await identity({ directory, data })).toEqual(first)
    expect(await identity({ data })).toEqual(first)
  })

  test('is created at each start of a node without a data directory', async () => {
    const { directory } = await cluster()
    const first = await identity({ directory })
    expect((await identity({ directory })).certificate).not.toBe(first.certificate)
    expect((await openAgain(directory, first)).certificate).toBe(first.certificate)
  })

  test('is renewed after two thirds of its lifetime, with the same key', async () => {
    const { directory, pair } = await cluster()
    const data = folder()
    const first = await identity({ directory, data })
    const aged = async (days: number) => {
      const old = await issue(pair, directory.clusterId, 'a', publicKey(first.key), Date.now() - days * dayMs)
      writeFileSync(join(data, 'cluster', 'node.pem'), old, { mode: 0o600 })
      return old
    }
    const young = await aged(200)
    expect((await identity({ directory, data })).certificate).toBe(young)
    for (const days of [300, 400]) {
      const old = await aged(days)
      const fresh = await identity({ directory, data })
      expect(fresh.certificate).not.toBe(old)
      expect(fresh.key).toBe(first.key)
      expect(readFileSync(join(data, 'cluster', 'node.pem'), 'utf8')).toBe(fresh.certificate)
    }
  })

  test('is refused for another node name or cluster', async () => {
    const [{ directory }, other] = await Promise.all([cluster(), cluster()])
    const data = folder()
    await identity({ directory, data })
    await expect(identity({ node: 'b', directory, data })).rejects.toThrow('belongs to node a')
    await expect(identity({ directory: other.directory, data })).rejects.toThrow('belongs to another cluster')
  })

  test('comes from the directory, or needs a token', async () => {
    await expect(identity({ data: folder() })).rejects.toThrow(
      '--cluster DIR on the machine with the cluster directory, or --join-token',
    )
  })

  for (const name of ['node.pem', 'node-key.pem'])
    test(`is refused with a ${name} that is damaged or belongs to another node`, async () => {
      const { directory } = await cluster()
      const data = folder()
      await identity({ directory, data })
      const file = join(data, 'cluster', name)
      const other = await identity({ node: 'a', directory })
      for (const text of ['x', name === 'node.pem' ? other.certificate : other.key]) {
        writeFileSync(file, text)
        await expect(identity({ directory, data })).rejects.toThrow('is corrupt: remove it')
      }
    })

  test.skipIf(process.platform === 'win32')('is refused with a key that others can read', async () => {
    const { directory } = await cluster()
    const data = folder()
    await identity({ directory, data })
    chmodSync(join(data, 'cluster', 'node-key.pem'), 0o604)
    await expect(identity({ directory, data })).rejects.toThrow('other users of this machine can read')
  })

  test('is refused if the folder is read-only', async () => {
    const { directory } = await cluster()
    const data = folder()
    writeFileSync(join(data, 'cluster'), 'a file')
    await expect(identity({ directory, data })).rejects.toThrow(/^cannot (read|make|write) /)
  })
})

async function openAgain(directory: ClusterDirectory, held: Awaited<ReturnType<typeof identity>>) {
  const { openNodeIdentity } = await import('../../../../src/base/platform/identity/node-identity.ts')
  const { RecordedLog } = await import('./test-cluster.ts')
  const options = { node: 'a', directory, joinToken: undefined, join: [], data: undefined, log: new RecordedLog() }
  return openNodeIdentity(options, held)
}

describe('a token', () => {
  const expiresMs = Date.now() + hourMs

  test('is valid for one node', async () => {
    const { directory } = await cluster()
    const token = directory.token(expiresMs)
    const key = publicKey()
    const certificate = new X509Certificate(await directory.redeem(token, 'd', key))
    expect(certificateOwner(certificate)?.node).toBe('d')
    expect(keyHash(certificate.publicKey)).toBe(keyHash(key))
    await expect(directory.redeem(token, 'e', publicKey())).rejects.toThrow('has already been used')
    await expect(directory.redeem(token, 'e', key)).rejects.toThrow('has already been used')
    // The answer was lost.
    expect(certificateOwner(new X509Certificate(await directory.redeem(token, 'd', key)))?.node).toBe('d')
  })

  test('cannot be used again in another process', async () => {
    const { path, directory } = await cluster()
    const token = directory.token(expiresMs)
    await directory.redeem(token, 'd', publicKey())
    await expect(new ClusterDirectory(path).redeem(token, 'e', publicKey())).rejects.toThrow('has already been used')
  })

  test('of two concurrent requests serves one', async () => {
    const { path, directory } = await cluster()
    const token = directory.token(expiresMs)
    const other = new ClusterDirectory(path)
    const outcomes = await Promise.allSettled([
      directory.redeem(token, 'd', publicKey()),
      other.redeem(token, 'e', publicKey()),
    ])
    expect(outcomes.map(({ status }) => status).sort()).toEqual(['fulfilled', 'rejected'])
  })

  test('does not give the name of an existing node to another one', async () => {
    const { directory } = await cluster()
    await directory.issue('a', publicKey())
    await expect(directory.redeem(directory.token(expiresMs), 'a', publicKey())).rejects.toThrow(
      'another node is named a',
    )
    // A refused attempt does not use up the token.
    const token = directory.token(expiresMs)
    await expect(directory.redeem(token, 'a', publicKey())).rejects.toThrow('another node is named a')
    await directory.redeem(token, 'd', publicKey())
  })

  test('says which file on which machine reserves the name of a lost node', async () => {
    const { directory } = await cluster()
    await directory.redeem(directory.token(expiresMs), 'b', publicKey())
    const [token, file] = [directory.token(expiresMs), join(directory.root, 'nodes', 'b')]
    await expect(directory.redeem(token, 'b', publicKey())).rejects.toThrow(
      `remove ${file} on the machine with this address`,
    )
    rmSync(file)
    await directory.redeem(token, 'b', publicKey())
  })

  test('expires', async () => {
    const { directory } = await cluster()
    await expect(directory.redeem(directory.token(Date.now() - 1000), 'd', publicKey())).rejects.toThrow(
      'the token expired',
    )
  })

  test('belongs to one cluster', async () => {
    const [{ directory }, other] = await Promise.all([cluster(), cluster()])
    await expect(directory.redeem(other.directory.token(expiresMs), 'd', publicKey())).rejects.toThrow(
      'from another cluster',
    )
  })

  test('is invalid with any character changed, removed or added', async () => {
    const { directory } = await cluster()
    const token = directory.token(expiresMs)
    const start = 'godwit-join-'.length
    for (let at = 0; at < token.length; at++) {
      const changed = token.slice(0, at) + (token[at] === 'A' ? 'B' : 'A') + token.slice(at + 1)
      const shorter = token.slice(0, at) + token.slice(at + 1)
      if (at >= start && at % 8 === 0)
        await expect(directory.redeem(changed, 'd', publicKey()), `at ${at}`).rejects.toThrow('from another cluster')
      else if (at < start) expect(parseToken(changed)).toBeUndefined()
      expect(parseToken(shorter)).toBeUndefined()
      expect(parseToken(`${token}A`)).toBeUndefined()
    }
  })

  test('is forgotten a day after it has expired', async () => {
    const { path, directory } = await cluster()
    mkdirSync(join(path, 'used'))
    const used = (name: string, agoMs: number) =>
      writeFileSync(join(path, 'used', name), `${Date.now() - agoMs} d hash\n`, { mode: 0o600 })
    used('old', 2 * dayMs)
    used('recent', hourMs)
    const token = directory.token(expiresMs)
    await directory.redeem(token, 'd', publicKey())
    expect(readdirSync(join(path, 'used')).sort()).toEqual([parseToken(token)!.number, 'recent'].sort())
  })
})

describe('certificate requests', () => {
  const spki = publicKey().export({ type: 'spki', format: 'der' }).toString('base64')
  const cases: [string, unknown, unknown, boolean][] = [
    ['a name and a key', 'd', spki, true],
    ['no name', undefined, spki, false],
    ['a path', '../a', spki, false],
    ['a name in large letters', 'D', spki, false],
    ['a name with a comma', 'a,b', spki, false],
    ['a long name', 'a'.repeat(64), spki, false],
    ['no key', 'd', undefined, false],
    ['something else for a key', 'd', 'aGVsbG8=', false],
    ['a huge key', 'd', 'A'.repeat(10_000), false],
  ]
  for (const [what, name, key, good] of cases)
    test(what, () => {
      if (good) expect(parseJoinRequest(name, key).node).toBe(name)
      else expect(() => parseJoinRequest(name, key)).toThrow(/name|key/)
    })
})

test('a node that has lost its folder gets its name again on a machine with the directory', async () => {
  const { directory } = await cluster()
  const data = folder()
  await identity({ directory, data })
  rmSync(join(data, 'cluster'), { recursive: true })
  const again = await identity({ directory, data })
  expect(certificateOwner(new X509Certificate(again.certificate))?.node).toBe('a')
  expect(newKey()).not.toBe(newKey())
})
