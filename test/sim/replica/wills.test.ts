import { expect, test } from 'vitest'
import { Deployment } from './deployment.ts'

test.for([
  { expirySeconds: 0, delaySeconds: 0, reconnects: true },
  { expirySeconds: 0, delaySeconds: 0, reconnects: false },
  { expirySeconds: 1000, delaySeconds: 0, reconnects: true },
  { expirySeconds: 1000, delaySeconds: 20, reconnects: true },
  { expirySeconds: 1000, delaySeconds: 20, reconnects: false },
])(
  'a stand-in publishes a will unless its client is online elsewhere: %j',
  ({ expirySeconds, delaySeconds, reconnects }) => {
    const site = new Deployment(['a', 'b', 'c'], {})
    site.devices.length = 0
    site.begin().run(4000)
    const watcher = site.persistentSubscriber('a', 'watcher', 'will')
    const session = { clean: true, expirySeconds }
    site.client('c', 'lamp', { ...session, will: { topic: 'will', payload: 'gone', delaySeconds } })
    site.run(500)
    site.crash('c')
    site.run(50)
    if (reconnects) site.client('b', 'lamp', session)
    expect(watcher.texts).toEqual([])
    site.run(30_000)
    const published = reconnects ? [] : ['gone']
    expect(watcher.texts).toEqual(published)
    site.boot('c')
    site.run(8000)
    expect(watcher.texts).toEqual(published)
  },
)
