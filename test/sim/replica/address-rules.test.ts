import { expect, test } from 'vitest'
import { actions } from '../../../src/clients/access/rules/rules.ts'
import { parseConfig } from '../../cluster/support/node.ts'
import { Deployment } from './deployment.ts'

const [inside, outside] = ['10.0.0.7:4000', '192.0.2.7:4000']
const allow = (who: object) => ({ effect: 'allow', who, actions, topics: ['#'] })
const rules = {
  allow: [allow({ address: '10.0.0.0/8' })],
  deny: [allow({ everybody: true }), { ...allow({ address: '192.0.2.0/24' }), effect: 'deny' }],
}
const lasting = { clean: false, expirySeconds: 1000 }

function start(effect: keyof typeof rules) {
  const config = parseConfig({ replica: 'postgres://godwit@127.0.0.1:1/godwit', permissions: rules[effect] }, {})
  const site = new Deployment(['a', 'b', 'c'], { configOf: () => config })
  site.devices.length = 0
  site.begin().run(4000)
  const app = site.client('b', 'app', { remote: inside })
  site.subscribe(app, 'up')
  return { site, app }
}

const cases = (['allow', 'deny'] as const).flatMap((effect) =>
  (['restart', 'stand-in'] as const).flatMap((event) => [inside, outside].map((remote) => ({ effect, event, remote }))),
)

test.for(cases)('$effect rule, $event, and a client that returns from $remote', ({ effect, event, remote }) => {
  const { site, app } = start(effect)
  const lamp = site.client('c', 'lamp', { ...lasting, remote: inside, will: { topic: 'up', payload: 'will' } })
  site.subscribe(lamp, 'down')
  site.publish(lamp, '$delayed/5/up', ['job'])
  site.crash('c')
  if (event === 'restart') site.boot('c')
  site.run(16_000)
  site.publish(app, 'down', ['1', '2'])
  expect(app.texts.toSorted()).toEqual(['job', 'will'])
  const returned = site.client('a', 'lamp', { ...lasting, remote })
  site.run(1000)
  expect(returned.texts).toEqual(remote === inside ? ['1', '2'] : [])
})

test.for(['c', 'a'])(
  'a takeover on node %s from another address changes nothing for what the client has left',
  (node) => {
    const { site, app } = start('allow')
    const will = { topic: 'up', payload: 'will' }
    const lamp = site.client('c', 'lamp', { ...lasting, remote: inside, will })
    site.subscribe(lamp, 'down')
    site.publish(lamp, '$delayed/5/up', ['job'])
    const other = site.client(node, 'lamp', { ...lasting, remote: outside })
    site.publish(app, 'down', ['1'])
    site.run(8000)
    expect([app.texts.toSorted(), other.texts]).toEqual([['job', 'will'], []])
  },
)
