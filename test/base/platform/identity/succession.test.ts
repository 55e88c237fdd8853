import { X509Certificate } from 'node:crypto'
import { expect, test } from 'vitest'
import {
  type CertificatePair,
  issue,
  makeAuthority,
  newKey,
  type Successor,
  successionOf,
} from '../../../../src/base/platform/identity/certificates.ts'
import { checkReplacedKey, recordReplacedKey } from '../../../../src/base/platform/identity/node-identity.ts'
import { provesReplacement, withSuccessor } from '../../../../src/base/platform/identity/succession.ts'
import { cluster, folder, identity, publicKey, TestNode } from './test-cluster.ts'

const clusterId = '0123456789abcdef'
let count = 0

const authority = (succession?: readonly Successor[], key = newKey()) =>
  makeAuthority(clusterId, Date.now(), ` ${++count}`, { key, ...(succession && { succession }) })

async function rotated(previous: CertificatePair) {
  const key = newKey()
  return authority(await withSuccessor(previous, publicKey(key)), key)
}

/** A node whose certificate is from the first of the authorities that it trusts. */
async function nodeOf(...trusted: CertificatePair[]) {
  const key = newKey()
  const certificate = await issue(trusted[0]!, clusterId, 'a', publicKey(key), Date.now())
  return { clusterId, node: 'a', key, certificate, authority: trusted.map((one) => one.certificate).join('') }
}

const first = await authority()
const second = await rotated(first)
const third = await rotated(second)
const keys = {
  first,
  second,
  third,
  fork: await rotated(first),
  stranger: await rotated(await authority()),
  copiedProof: await authority(await successionOf(second.certificate)),
  malformed: await authority([null, 7, ['x'], ['AAAA', 'AAAA']] as never),
}

test.for([
  ['the same key', ['first'], ['first'], false],
  ['a peer that has prepared a rotation', ['first'], ['first', 'second'], false],
  ['a peer that is one step ahead', ['first', 'second'], ['second', 'first'], false],
  ['a peer that has finished the same rotation', ['second', 'first'], ['second'], false],
  ['a peer that has switched without this node', ['first'], ['second', 'first'], true],
  ['a missed rotation', ['first'], ['second'], true],
  ['a missed switch', ['first', 'second'], ['second'], true],
  ['two missed rotations', ['first'], ['third'], true],
  ['the second of two rotations', ['second'], ['third'], true],
  ['an outdated peer', ['second'], ['first'], false],
  ['an outdated peer that has rotated by itself', ['second'], ['fork'], false],
  ['the same during the switch', ['second', 'first'], ['fork'], false],
  ['a stranger', ['first'], ['stranger'], false],
  ['a stranger who has copied the proof', ['first'], ['copiedProof'], false],
  ['a malformed proof', ['first'], ['malformed'], false],
] as const)('provesReplacement: %s', async ([, own, ofPeer, isProved]) => {
  const { certificate } = await nodeOf(...ofPeer.map((name) => keys[name]))
  const chain = [certificate, ...ofPeer.map((name) => keys[name].certificate)].map((pem) => new X509Certificate(pem))
  expect(await provesReplacement(chain, own.map((name) => keys[name].certificate).join(''))).toBe(isProved)
})

test('a stranger who presents the public certificate of the new authority proves nothing', async () => {
  const { certificate } = await nodeOf(keys.stranger)
  const chain = [certificate, second.certificate].map((pem) => new X509Certificate(pem))
  expect(await provesReplacement(chain, first.certificate)).toBe(false)
})

test('a node that has only prepared the rotation learns of its end when it dials', async () => {
  const { promise, resolve } = Promise.withResolvers<void>()
  let healthyCalls = 0
  const healthy = await new TestNode(await nodeOf(second), { keyReplaced: () => healthyCalls++ }).listen()
  const outdated = new TestNode(await nodeOf(first, second), { keyReplaced: resolve })
  await (await outdated.dial(healthy.address)).gone()
  await promise
  expect([healthyCalls, healthy.accepted]).toEqual([0, []])
})

test('a replaced key is refused at each later start, until the node has a new one', async () => {
  const { directory } = await cluster()
  const data = folder()
  const own = await identity({ directory, data })
  checkReplacedKey(data, own)
  recordReplacedKey(data, own)
  expect(() => checkReplacedKey(data, own)).toThrow(/missed a key rotation.*--join-token.*replaced-key$/)
  const next = await directory.makeSuccessor()
  checkReplacedKey(data, { ...own, authority: next.certificate })
})
