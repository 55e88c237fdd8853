// @run slow
import { test } from 'vitest'
import { eventually, numbers, startSite, watch } from './kit.ts'
import { bridgedTo, expectEqualAfterReconnect, variants } from './reconnects.ts'

test.each(Object.entries(variants))(
  '%s: a reconnect makes retained messages equal, and repeats none',
  async (_, settings) => expectEqualAfterReconnect((await startSite()).port, settings),
)

test('a retained message that is deleted on the other broker is deleted where it came from', async () => {
  const remote = await startSite()
  const site = await bridgedTo(remote.port, { both: 't/#' })
  await site.connect()
  for (const topic of ['t/a', 't/b']) site.local.publish(topic, 'x', { retain: true })
  await site.there.has(['t/a x', 't/b x'])
  await site.interrupt(() => site.setThere('t/b', ''))
  await site.here.has(['t/a x', 't/b x', 't/b '])
})

test.each(['out', 'both'])('with cleanStart, `%s` restores what is missing, and repeats nothing else', async (key) => {
  const remote = await startSite()
  const site = await bridgedTo(remote.port, { [key]: 't/#', cleanStart: true })
  await site.connect()
  for (const topic of ['t/a', 't/b']) site.local.publish(topic, 'x', { retain: true })
  await site.there.has(['t/a x', 't/b x'])
  await site.interrupt(() => site.setThere('t/b', ''))
  await site.there.has(['t/a x', 't/b x', 't/b ', 't/b x'])
})

test('with plain MQTT 3.1.1, no message comes back, and equal ones of other clients pass', async () => {
  const remote = await startSite()
  const site = await bridgedTo(remote.port, { both: 't/#', ...variants['plain MQTT 3.1.1'] })
  await site.connect()
  for (const n of numbers(6)) site.local.publish('t/a', 'x', { retain: Number(n) % 2 === 0 })
  await eventually(() => site.there.got.length).toBe(6)
  for (const payload of ['x', 'end']) remote.publish('t/a', payload)
  await site.here.has([...Array<string>(7).fill('t/a x'), 't/a end'])
})

test('`out` forwards the state 1, and the state of the remote broker does not come back', async () => {
  const remote = await startSite()
  const there = await watch(remote.port, 'site/#')
  const site = await bridgedTo(remote.port, { both: 't/#', remotePrefix: 'site/' })
  remote.publish('site/t/state', 'stale', { retain: true })
  await site.local.configure({ url: remote.url, both: 't/#', remotePrefix: 'site/', stateTopic: 't/state' })
  await there.has(['site/t/state stale', 'site/t/state 1'])
  await site.here.has(['t/state 0', 't/state 1'])
})
