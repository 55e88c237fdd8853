import { expect, test } from 'vitest'
import { outputWarnings } from '../../../src/node/config/outputs.ts'
import { load } from '../../node/config/given.ts'
import { eventually, outputNode } from '../../support/stored-outputs.ts'

const url = 'mqtt://127.0.0.1:1'
const old = { url, protocol: '3.1.1' }
const [sends, takes] = [
  { ...old, out: 't/#' },
  { ...old, in: 't/#' },
]
const other = 'mqtt://127.0.0.1:2'

test.each<[object[], boolean]>([
  [[sends, takes], true],
  [[sends, { ...takes, protocol: 5 }], true],
  [[sends, { ...takes, url: [other, 'ws://localhost:1/mqtt'] }], true],
  [
    [
      { ...sends, url: 'mqtt://far' },
      { ...takes, url: 'mqtts://FAR' },
    ],
    true,
  ],
  [[sends, { ...old, in: '$share/g/+/a' }], true],
  [
    [
      { ...sends, remotePrefix: 'site/' },
      { ...takes, remotePrefix: 'site/' },
    ],
    true,
  ],
  [
    [sends, { ...takes, localPrefix: 'c/' }, { ...sends, localPrefix: 'c/', url: other }, { ...takes, url: other }],
    true,
  ],
  [
    [
      { ...sends, protocol: 5 },
      { ...takes, protocol: 5 },
    ],
    false,
  ],
  [
    [
      { ...sends, protocol: 'auto' },
      { ...takes, protocol: 'auto' },
    ],
    false,
  ],
  [
    [
      { ...old, both: 't/#' },
      { ...old, both: 'u/#' },
    ],
    false,
  ],
  [[sends, sends], false],
  [[sends, { ...takes, url: other }], false],
  [[sends, { ...takes, localPrefix: 'copy/' }], false],
  [
    [
      { ...old, out: 't' },
      { ...old, in: 't/+' },
    ],
    false,
  ],
  [
    [
      { ...old, out: '#' },
      { ...takes, tenant: 'north' },
    ],
    false,
  ],
])('the configuration rejects the bridges %j as a loop: %s', (list, isLoop) => {
  const bridges = Object.fromEntries(list.map((bridge, at) => [`b${at}`, bridge]))
  const loading = () => load({ file: JSON.stringify({ data: 'data', tenants: { north: {} }, bridges }) })
  if (isLoop) expect(loading).toThrow(/bridges\.b\d: .* in an endless loop/)
  else expect(outputWarnings(loading())).toEqual([])
})

test.each(['3.1.1', 'auto'])('a stored bridge that closes a loop is refused with the protocol %s', async (protocol) => {
  const [first, second] = [
    { to: url, protocol: 5 },
    { to: url, protocol },
  ]
  const { stored } = await outputNode({ connectors: { first, second } })
  await stored.create('a', { connector: 'first', out: 't/#' })
  await expect(stored.create('b', { connector: 'second', in: 't/#' })).rejects.toThrow('the bridge a')
  await stored.create('b', { connector: 'second', in: 'u/#' })
  await expect(stored.update('a', { connector: 'first', out: '#' })).rejects.toThrow('the bridge b')
  await stored.update('a', { connector: 'first', out: 'v/#' })
})

test('a reload that closes a loop blocks the later stored bridge, until the loop is gone', async () => {
  const to = (await outputNode({})).node.listeners[0]!.url
  const far = { to, protocol: 5 }
  const { stored, outputs, reload } = await outputNode({ connectors: { first: far, second: far } })
  const states = () => Promise.all(['z', 'b'].map(async (name) => (await outputs.get(name))?.state))
  await stored.create('z', { connector: 'first', out: 't/#' })
  await stored.create('b', { connector: 'second', in: 't/#' })
  await reload({ connectors: { first: { to, protocol: '3.1.1' }, second: far } })
  await eventually(states).toEqual(['running', 'blocked'])
  expect((await stored.show('b')).problem).toContain('the bridge z')
  await reload({ bridges: { c: { url: to, protocol: '3.1.1', in: 't/a' } } })
  await eventually(states).toEqual(['blocked', 'running'])
  await reload()
  await eventually(states).toEqual(['running', 'running'])
})
