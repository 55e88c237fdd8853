import { describe, expect, test } from 'vitest'
import { acknowledge, receiveTexts, join, joinKept, publishEach, publishes, settle } from '../../conformance/kit.ts'
import { versions } from '../../conformance/wire.ts'
import { AuthFiles } from '../../support/auth.ts'
import { startBroker, temporaryFolder, type TestBroker } from '../../support/broker.ts'
import type { RawClient } from '../../support/raw.ts'
import { subscribeDenied } from './kit.ts'

// Permissions are revoked by a reload of the configuration while clients use them. test/clients/access/authorization/authorization.test.ts tests the protocol
// states one by one; these tests include the configuration file.

const granted = `
permissions:
  - { effect: allow, who: everybody, actions: [publish, retain, will, subscribe, receive, shared], topics: ['#'] }
`
const revoked = `${granted}
  - { effect: deny, who: { clientIds: [reader] }, actions: [subscribe, receive], topics: [secret/#] }
  - { effect: deny, who: { clientIds: [writer] }, actions: [publish], topics: [taken] }
`
const files = () => new AuthFiles()

describe('abuse 12: revoked permissions', () => {
  for (const version of versions)
    test(`version ${version}: stops all deliveries: retained, queued, in flight, live, shared and after a takeover`, async () => {
      const { broker, revoke } = await start()
      const writer = await join(broker, 'writer', version)
      const reader = await joinKept(broker, 'reader', version)
      for (const filter of ['#', '$share/g/secret/#', 'secret/+']) await reader.subscribe(filter, 2)
      // The client receives one message of each QoS directly, and one as a member of a shared group.
      await publishEach(
        writer,
        [
          ['flying', 1],
          ['flying', 2],
        ],
        { topic: 'secret/x' },
      )
      await publishes(reader, 4)
      await reader.drop()
      await publishEach(
        writer,
        [
          ['queued', 1],
          ['queued', 2],
        ],
        { topic: 'secret/x', retain: true },
      )
      await publishEach(writer, [['open', 1]], { topic: 'open' })
      await revoke()
      let back = await joinKept(broker, 'reader', version)
      expect(await payloads(back)).toEqual(['open'])
      // A connection that takes over the session does not receive them either.
      back = await joinKept(broker, 'reader', version)
      for (const filter of ['secret/#', 'secret/x', '$share/h/secret/+'])
        expect(await back.subscribe(filter, 1)).toBe(subscribeDenied(version))
      await back.subscribe('#', 1)
      await publishEach(
        writer,
        [
          ['live', 0],
          ['live', 1],
          ['live', 2],
        ],
        { topic: 'secret/x', retain: true },
      )
      expect(await payloads(back)).toEqual([])
      await publishEach(writer, [['yes', 1]], { topic: 'open' })
      expect(await payloads(back)).toEqual(['yes'])
    })

  for (const version of versions)
    test(`version ${version}: drops further messages and the will of a publisher whose permission was revoked`, async () => {
      const { broker, revoke } = await start()
      const reader = await join(broker, 'other', version)
      await reader.subscribe('taken')
      const will = { topic: 'taken', payload: Buffer.from('will'), qos: 1, retain: true } as const
      const writer = await join(broker, 'writer', version, { will })
      await publishEach(writer, [['before', 1]], { topic: 'taken' })
      expect(await receiveTexts(reader, 1)).toEqual(['taken=before q0'])
      await revoke()
      await publishEach(
        writer,
        [
          ['after', 0],
          ['after', 1],
        ],
        { topic: 'taken', retain: true },
      )
      await settle(writer)
      await writer.drop()
      await reader.expectQuiet()
      expect(broker.node.broker.retained.size).toBe(0)
    })

  test('the same holds after a restart with the new configuration', async () => {
    const data = temporaryFolder()
    const before = await startBroker({ data, config: { permissions: files().config(granted).permissions } })
    const [writer, reader] = [await join(before, 'writer'), await joinKept(before, 'reader')]
    await reader.subscribe('#', 2)
    await publishEach(writer, [['flying', 2]], { topic: 'secret/x' })
    await publishes(reader, 1)
    await reader.drop()
    await publishEach(writer, [['queued', 1]], { topic: 'secret/x', retain: true })
    await before.node.close()
    const broker = await startBroker({ data, config: { permissions: files().config(revoked).permissions } })
    const back = await joinKept(broker, 'reader')
    // Queued messages are read from disk, which takes time.
    do expect(await payloads(back)).toEqual([])
    while (broker.node.broker.pending > 0)
    await back.subscribe('#', 2)
    expect(await payloads(back)).toEqual([])
  })

  async function start(): Promise<{ broker: TestBroker; revoke: () => Promise<void> }> {
    const broker = await startBroker({ config: { permissions: files().config(granted).permissions } })
    return { broker, revoke: () => broker.reload(undefined, { permissions: files().config(revoked).permissions }) }
  }
})

/** Acknowledges all messages until none arrives any more. @returns their payloads */
async function payloads(client: RawClient): Promise<string[]> {
  const heard: string[] = []
  client.bytes('c0 00')
  for (let next = await client.next(); next.cmd !== 'pingresp'; next = await client.next()) {
    // A QoS 2 message in flight is completed without being sent again.
    if (next.cmd === 'pubrel') client.send({ cmd: 'pubcomp', messageId: next.messageId as number })
    if (next.cmd !== 'publish') continue
    heard.push(String(next.payload))
    await acknowledge(client, next)
  }
  return heard
}
