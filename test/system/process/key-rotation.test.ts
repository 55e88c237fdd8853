// @run slow
import { cpSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { ClusterDirectory } from '../../../src/base/platform/identity/cluster-directory.ts'
import { rotationSteps } from '../../../src/base/platform/identity/key-rotation.ts'
import { identity, TestNode } from '../../base/platform/identity/test-cluster.ts'
import { godwit } from '../../cli/godwit.ts'
import { Cluster, Node } from '../../support/cluster.ts'
import { freePort, temporary } from '../../support/program.ts'

test(
  'nodes with a directory, a copy and a token reject the old key after a rotation',
  { timeout: 300_000 },
  async () => {
    const cluster = await Cluster.start(['a'])
    const a = cluster.node('a')
    const folder = temporary()
    const [path, copy, backup] = [a.identity!, join(folder, 'copy'), join(folder, 'backup')]
    for (const target of [copy, backup]) cpSync(path, target, { recursive: true })
    const token = new ClusterDirectory(path).token(Date.now() + 600_000)
    for (const [name, directory, flags] of [
      ['b', copy, []],
      ['c', undefined, ['--join-token', token]],
    ] as const) {
      const ports = { link: await freePort(), client: await freePort() }
      const node = new Node(name, a.place, ports, join(folder, name), directory, flags, a.env)
      node.seeds = [a.linkAddress]
      await cluster.add(node)
    }
    const rotate = (step: string): ReturnType<typeof godwit> =>
      godwit(['cluster', 'rotate-key', step, '--cluster', path])

    await cluster.node('b').kill()
    expect(await rotate('prepare')).toMatchObject({ code: 5, out: 'a\tup to date\nb\tunreachable\nc\tup to date\n' })
    await cluster.node('b').start()
    for (const step of rotationSteps) {
      await cluster.untilConnected()
      expect(await rotate(step)).toMatchObject({ code: 5, err: expect.stringContaining(`to ${copy} `) as string })
      expect(await rotate('status')).toMatchObject({ code: 5 })
      for (const name of new ClusterDirectory(path).sharedFiles()) cpSync(join(path, name), join(copy, name))
      expect(await rotate(step)).toMatchObject({ code: 0, out: 'a\tup to date\nb\tup to date\nc\tup to date\n' })
    }
    await cluster.untilConnected()

    const old = await identity({ node: 'old', directory: new ClusterDirectory(backup) })
    // It trusts the new key, so the rejection comes from the nodes.
    const outdated = new TestNode({ ...old, authority: old.authority + new ClusterDirectory(path).certificate })
    for (const { linkAddress, program } of cluster.nodes) {
      await (await outdated.dial(linkAddress)).gone()
      await expect.poll(() => program.err.text).toContain('a connection to the cluster port was rejected')
    }
  },
)

test.for(['prepare', 'switch'] as const)(
  'a node that was stopped before %s returns with the old key: it stops, and the other one runs on',
  { timeout: 300_000 },
  async (missed) => {
    const cluster = await Cluster.start(['a'])
    const a = cluster.node('a')
    const folder = temporary()
    const [path, copy] = [a.identity!, join(folder, 'copy')]
    const copyDirectory = (): void => cpSync(path, copy, { recursive: true })
    const rotate = (...words: string[]): ReturnType<typeof godwit> =>
      godwit(['cluster', 'rotate-key', ...words, '--cluster', path])
    copyDirectory()
    const ports = { link: await freePort(), client: await freePort() }
    const b = new Node('b', a.place, ports, join(folder, 'b'), copy, [], a.env)
    b.seeds = [a.linkAddress]
    await cluster.add(b)
    if (missed === 'switch') {
      await rotate('prepare')
      copyDirectory()
      expect(await rotate('prepare')).toMatchObject({ code: 0 })
    }
    await b.stop()
    for (const step of rotationSteps.slice(rotationSteps.indexOf(missed)))
      expect(await rotate(step, '--without', 'b')).toMatchObject({ code: 0 })
    const failedStart = async (): Promise<string> => {
      await b.start().catch(() => {})
      const { code, err } = await b.program.ended()
      expect(code).not.toBe(0)
      return err
    }
    expect(await failedStart()).toContain('this node has missed a key rotation')
    expect(await godwit(['status', '--data', a.data])).toMatchObject({ code: 0 })

    // It needs no second proof.
    await a.stop()
    expect(await failedStart()).toContain('replaced-key')
    await a.start()
    copyDirectory()
    await b.start()
    await cluster.untilConnected()
  },
)
