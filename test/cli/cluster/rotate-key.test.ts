import { chmodSync, cpSync, existsSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test } from 'vitest'
import { openDataFolder } from '../../../src/base/platform/files/data-folder.ts'
import { ClusterDirectory, writeAuthority } from '../../../src/base/platform/identity/cluster-directory.ts'
import { probeKeys } from '../../../src/base/platform/identity/join-client.ts'
import { rotationSteps } from '../../../src/base/platform/identity/key-rotation.ts'
import { NodeKeys } from '../../../src/base/platform/identity/node-keys.ts'
import { cluster, folder, identity, RecordedLog, TestNode } from '../../base/platform/identity/test-cluster.ts'
import { godwit } from '../godwit.ts'

/** `shared`: a and b use one directory. `copies`: b has a copy of a's. `original`: both have copies of an unused one. */
type Layout = 'shared' | 'copies' | 'original'

/** The cluster ports of three nodes: a and b have a cluster directory, and c has joined with a token. */
class Nodes {
  readonly running = new Map<string, TestNode>()
  /** The addresses of the members, running or not. */
  readonly members = new Map<string, string>()
  readonly directories = new Map<string, string>()
  /** Nodes that do not report their keys from their next start. */
  readonly silent = new Set<string>()
  /** A copy of the directory from before the rotation. */
  readonly backup: string
  readonly #folder = folder()

  private constructor(
    readonly path: string,
    readonly layout: Layout,
  ) {
    const copy = (name: string): string => {
      cpSync(path, join(this.#folder, name), { recursive: true })
      return join(this.#folder, name)
    }
    this.backup = copy('backup')
    this.directories.set('a', layout === 'original' ? copy('a-key') : path)
    this.directories.set('b', layout === 'shared' ? path : copy('b-key'))
  }

  static async start(layout: Layout = 'shared'): Promise<Nodes> {
    const nodes = new Nodes((await cluster()).path, layout)
    await nodes.restart('a', 'b')
    expect(await nodes.join('c', nodes.token())).toMatchObject({ code: 0 })
    await nodes.restart('c')
    return nodes
  }

  data(node: string): string {
    return join(this.#folder, node)
  }

  token(): string {
    return new ClusterDirectory(this.path).token(Date.now() + 600_000)
  }

  rotate(...words: string[]): ReturnType<typeof godwit> {
    const seed = this.layout === 'original' ? ['--join', this.members.get('b')!] : []
    return godwit(['cluster', 'rotate-key', ...words, '--cluster', this.path, ...seed])
  }

  async take(...steps: string[]): Promise<void> {
    for (const step of steps) expect(await this.rotate(...step.split(' '))).toMatchObject({ code: 0 })
  }

  join(node: string, token?: string, { address } = this.running.get('a')!): ReturnType<typeof godwit> {
    const proof = token === undefined ? [] : ['--join-token', token, '--node', node]
    return godwit(['cluster', 'join', address, '--data', this.data(node), ...proof])
  }

  async stop(node: string): Promise<void> {
    await this.running.get(node)?.net.close()
    this.running.delete(node)
  }

  async restart(...names: string[]): Promise<void> {
    for (const node of names) {
      await this.stop(node)
      const path = this.directories.get(node)
      const directory = path === undefined ? undefined : new ClusterDirectory(path)
      const options = { node, directory, joinToken: undefined, join: [], data: this.data(node), log: new RecordedLog() }
      const keys: NodeKeys = new NodeKeys(options, await identity(options), {
        members: () =>
          [...this.members]
            .filter(([name]) => name !== node)
            .map(([name, address]) => ({ node: name, address, isLinked: false })),
        use: (fresh, from) => port.net.renew(fresh, from),
      })
      const port = new TestNode(keys.identity, {
        directory,
        ...(!this.silent.has(node) && { reportKeys: (apply) => keys.report(apply) }),
      })
      this.running.set(node, await port.listen())
      this.members.set(node, port.address)
      keys.recordAddress(port.address)
    }
  }

  /** Opens a link in each direction between all running nodes. */
  async expectLinks(): Promise<void> {
    for (const [name, node] of this.running)
      for (const other of this.running.values()) {
        if (other === node) continue
        const accepted = other.acceptedStream(other.accepted.length + 1)
        await node.dial(other.address)
        expect((await accepted).peer).toBe(name)
      }
  }

  async expectOldKeyRejected(): Promise<void> {
    const old = await identity({ node: 'old', directory: new ClusterDirectory(this.backup) })
    // It trusts the new key, so the rejection comes from the other side.
    const authority = old.authority + new ClusterDirectory(this.path).certificate
    const outdated = await new TestNode({ ...old, authority }).listen()
    for (const node of this.running.values()) {
      await expect(node.dial(outdated.address)).rejects.toThrow('uses a different cluster key')
      await (await outdated.dial(node.address)).gone()
      expect(node.accepted.map(({ peer }) => peer)).not.toContain('old')
    }
  }
}

const outcome = (code: number, text: string) => ({ code, err: expect.stringContaining(text) as string })
const failure = (code: number, text: string) => ({ ...outcome(code, text), out: '' })

const copyFiles = (from: string, to: string, names = new ClusterDirectory(from).sharedFiles()): void => {
  for (const name of names) cpSync(join(from, name), join(to, name))
}

const waysToCopy = {
  'the listed files': copyFiles,
  'everything over the old files': (from: string, to: string) => cpSync(from, to, { recursive: true }),
  'a fresh directory': (from: string, to: string) => {
    rmSync(to, { recursive: true })
    cpSync(from, to, { recursive: true })
  },
}

describe('godwit cluster rotate-key', { timeout: 600_000 }, () => {
  test.each([[[]], [['b', 'a', 'c']]])('a shared directory, with restarts of %j after each step', async (restarted) => {
    const nodes = await Nodes.start()
    const token = nodes.token()
    for (const step of rotationSteps) {
      expect(await nodes.rotate(step)).toMatchObject({ code: 0, out: 'a\tup to date\nb\tup to date\nc\tup to date\n' })
      await nodes.restart(...restarted)
      await nodes.expectLinks()
      expect(await nodes.join('d', token)).toMatchObject(outcome(5, 'the key was rotated'))
    }
    expect(await nodes.rotate('status')).toMatchObject(outcome(0, 'no rotation is in progress'))
    expect(existsSync(join(nodes.path, 'rotation.json'))).toBe(false)
    await nodes.expectOldKeyRejected()
    expect(await nodes.join('d', nodes.token())).toMatchObject({ code: 0 })
  })

  test.each([
    ['copies', 'the listed files'],
    ['copies', 'everything over the old files'],
    ['copies', 'a fresh directory'],
    ['original', 'the listed files'],
    ['original', 'everything over the old files'],
  ] as const)('%s: each step fails until the nodes get %s', async (layout, way) => {
    const nodes = await Nodes.start(layout)
    const copies = [...nodes.directories.values()].filter((path) => path !== nodes.path)
    for (const [at, step] of rotationSteps.entries()) {
      const first = await nodes.rotate(step)
      for (const path of copies) expect(first).toMatchObject(outcome(5, `from ${nodes.path} to ${path} `))
      const written = new ClusterDirectory(nodes.path).digest()
      for (const again of [step, 'status', rotationSteps[(at + 1) % 3]!])
        expect(await nodes.rotate(again)).toMatchObject(outcome(5, 'have not confirmed'))
      expect(new ClusterDirectory(nodes.path).digest()).toBe(written)
      await nodes.expectLinks()

      for (const path of copies) waysToCopy[way](nodes.path, path)
      expect(await nodes.rotate('status')).toMatchObject({
        code: 5,
        out: expect.stringContaining('b\thas not applied') as string,
      })
      await nodes.take(step, 'status')
      await nodes.expectLinks()
    }
    await nodes.expectOldKeyRejected()
    await nodes.restart('a', 'b', 'c')
    await nodes.expectLinks()
    await nodes.expectOldKeyRejected()
  })

  test.each(['ca.pem', 'ca-key.pem', 'join-secret'])(
    'does not finish while a copy lacks the new %s',
    async (missing) => {
      const nodes = await Nodes.start('copies')
      for (const step of rotationSteps) {
        await nodes.rotate(step)
        const names = new ClusterDirectory(nodes.path).sharedFiles()
        copyFiles(
          nodes.path,
          nodes.directories.get('b')!,
          step === 'finish' ? names.filter((name) => name !== missing) : names,
        )
      }
      expect(await nodes.rotate('finish')).toMatchObject(outcome(5, 'may accept a different key: b.'))
      await nodes.expectLinks()
    },
  )

  test.skipIf(process.platform === 'win32')("keeps the files readable for the service's group", async () => {
    const nodes = await Nodes.start()
    chmodSync(join(nodes.path, 'ca-key.pem'), 0o640)
    for (const step of rotationSteps) {
      await nodes.take(step)
      for (const name of new ClusterDirectory(nodes.path).sharedFiles())
        expect(statSync(join(nodes.path, name)).mode & 0o777).toBe(0o640)
    }
  })

  test('finish closes the links that were opened with the old key', async () => {
    const nodes = await Nodes.start()
    const link = await nodes.running.get('c')!.dial(nodes.members.get('a')!)
    await nodes.take('prepare --without c', 'switch')
    link.say('still open')
    await (await nodes.running.get('a')!.acceptedStream()).heard('still open')
    await nodes.take('finish')
    await link.gone()
  })

  test.each<[string, (nodes: Nodes) => Promise<unknown>, string]>([
    ['a member is down', (nodes) => nodes.stop('c'), 'If it is lost, add --without c'],
    ['a member sends no report', (nodes) => (nodes.silent.add('b'), nodes.restart('b')), 'did not report its keys'],
    ['a certified node has never run', (nodes) => nodes.join('d', nodes.token()), 'is not a running member'],
    ['no node runs', (nodes) => Promise.all(['a', 'b', 'c'].map((one) => nodes.stop(one))), 'cannot reach the cluster'],
  ])('changes nothing if %s', async (_name, arrange, text) => {
    const nodes = await Nodes.start()
    await arrange(nodes)
    const before = new ClusterDirectory(nodes.path).digest()
    for (const step of ['prepare', 'status']) expect(await nodes.rotate(step)).toMatchObject(outcome(5, text))
    expect(new ClusterDirectory(nodes.path).digest()).toBe(before)
  })

  test('a directory that no node uses needs an address, and cannot start a second rotation', async () => {
    const nodes = await Nodes.start()
    const prepare = (...words: string[]) =>
      godwit(['cluster', 'rotate-key', 'prepare', '--cluster', nodes.backup, ...words])
    const seed = ['--join', nodes.members.get('a')!]
    expect(await prepare()).toMatchObject(outcome(5, '--join HOST:PORT'))
    await nodes.take('prepare')
    expect(await prepare(...seed)).toMatchObject(outcome(5, 'so run the command there'))
    await nodes.take('switch')
    expect(await prepare(...seed)).toMatchObject(outcome(5, 'it uses a different key than this directory'))
    expect(new ClusterDirectory(nodes.backup).rotation).toBeUndefined()
  })

  test('a node reports its keys only to a client that it trusts', async () => {
    const nodes = await Nodes.start()
    const stranger = await identity({ directory: (await cluster()).directory })
    const { authorities: authority } = new ClusterDirectory(nodes.path)
    expect(await probeKeys(nodes.members.get('a')!, { ...stranger, authority })).toEqual({ kind: 'untrusted' })
  })

  test('an excluded node stays excluded, and needs a new token', async () => {
    const nodes = await Nodes.start()
    expect(await nodes.rotate('finish')).toMatchObject(outcome(5, 'the next step is prepare, not finish'))
    await nodes.take('prepare')
    await nodes.stop('c')
    expect(await nodes.rotate('switch')).toMatchObject(outcome(5, 'switch was not started'))
    expect(await nodes.rotate('switch', '--without', 'x')).toMatchObject(outcome(5, 'no node is named x'))
    expect(JSON.parse((await nodes.rotate('switch', '--without', 'c', '--json')).out)).toEqual({
      schemaVersion: 1,
      next: 'finish',
      confirmed: true,
      nodes: [
        ...['a', 'b'].map((node) => ({ node, updated: true, state: 'confirmed' })),
        { node: 'c', updated: false, state: 'excluded' },
      ],
    })
    expect(await nodes.rotate('finish', '--without', 'b')).toMatchObject(outcome(5, 'b already has a certificate'))
    for (const step of ['finish', 'status'])
      expect(await nodes.rotate(step)).toMatchObject(
        outcome(0, 'node c is excluded: keep it stopped until it has the new key'),
      )
    expect(await nodes.join('c')).toMatchObject(outcome(5, 'a token is required'))
    expect(await nodes.join('c', nodes.token())).toMatchObject({ code: 0 })
    await nodes.restart('c')
    await nodes.expectLinks()
    expect((await nodes.rotate('status')).out).toContain('c\tup to date')
  })

  test('a member that is lost after switch must be evicted before it can be excluded', async () => {
    const nodes = await Nodes.start()
    await nodes.take('prepare', 'switch')
    await nodes.stop('c')
    expect(await nodes.rotate('finish', '--without', 'c')).toMatchObject(outcome(5, 'godwit cluster evict'))
    nodes.members.delete('c')
    await nodes.take('finish --without c')
  })

  test('an excluded node cannot renew its certificate at the copy that has issued it', async () => {
    const nodes = await Nodes.start('original')
    expect(await nodes.rotate('prepare', '--without', 'c')).toMatchObject(outcome(5, 'the prepare step: a, b.'))
    for (const path of nodes.directories.values()) copyFiles(nodes.path, path)
    await nodes.restart('a')
    await nodes.stop('c')
    expect(await nodes.join('c')).toMatchObject(outcome(5, 'c is not part of the key rotation'))
  })

  test('continues after a crash between two files', async () => {
    const nodes = await Nodes.start()
    await nodes.take('prepare')
    const prepared = readFileSync(join(nodes.data('a'), 'cluster/node.pem'))
    await nodes.take('switch')
    writeFileSync(join(nodes.data('a'), 'cluster/node.pem'), prepared)
    await nodes.restart('a')
    writeAuthority(nodes.path, new ClusterDirectory(nodes.path).rotation!)
    await nodes.take('finish')
    await nodes.expectLinks()
    await nodes.expectOldKeyRejected()
  })

  test.each(['', 'null', '{"step":"switch"}'])('names a damaged file with the content %j', async (text) => {
    const { path } = await cluster()
    writeFileSync(join(path, 'rotation.json'), text, { mode: 0o600 })
    const result = await godwit(['cluster', 'rotate-key', 'finish', '--cluster', path])
    expect(result).toMatchObject(outcome(3, 'rotation.json is corrupt'))
  })
})

describe('godwit cluster join', () => {
  test('keeps the identity when the answer is from another cluster, or has a wrong signature or none', async () => {
    const [nodes, others] = [await Nodes.start(), await Nodes.start()]
    await nodes.join('d', nodes.token())
    const stored = () => readFileSync(join(nodes.data('d'), 'cluster/node.pem'), 'utf8')
    const before = stored()
    const foreign = await nodes.join('d', others.token(), others.running.get('a'))
    expect(foreign).toMatchObject(failure(3, 'belongs to another cluster'))
    const directory = new ClusterDirectory(nodes.path)
    directory.signature = () => new ClusterDirectory(others.path).signature()
    const server = await new TestNode(await identity({ node: 'e', directory }), { directory }).listen()
    expect(await nodes.join('d', undefined, server)).toMatchObject(failure(5, 'not signed with the cluster key'))
    directory.signature = () => undefined as never
    expect(await nodes.join('d', undefined, server)).toMatchObject(failure(5, 'not signed with the cluster key'))
    expect(stored()).toBe(before)
  })

  test('refuses the data directory of a running node', async () => {
    const nodes = await Nodes.start()
    const locked = await openDataFolder(nodes.data('c'), false)
    onTestFinished(() => locked.close())
    expect(await nodes.join('c')).toMatchObject(failure(3, 'is in use'))
  })

  test.each([
    ['no-port', 2, 'expected HOST:PORT'],
    ['ADDRESS --join-token x', 2, '--node NAME'],
    ['ADDRESS --join-token x --node ../d', 2, 'lowercase letters'],
    ['ADDRESS', 3, 'contains no godwit data'],
  ])('%s: exits with %i, and creates nothing', async (words, code, text) => {
    const { address } = await new TestNode(await identity({ directory: (await cluster()).directory })).listen()
    const data = join(folder(), 'd')
    const result = await godwit(['cluster', 'join', ...words.replace('ADDRESS', address).split(' '), '--data', data])
    expect(result).toMatchObject(failure(code, text))
    expect(existsSync(data)).toBe(false)
  })
})
