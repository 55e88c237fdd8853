import { expect, test } from 'vitest'
import { Decoding, filterAdvice } from '../../src/cli/support/client/decoding.ts'
import { birth, data } from '../payloads/formats/sparkplug-payloads.ts'

test.each([
  [['site/spBv1.0/g/+/e/d'], true],
  [['site/spBv1.0/g/DDATA/#', 'site/spBv1.0/g/DBIRTH/#'], true],
  [['site/spBv1.0/g/+/e', 'site/spBv1.0/g/+/e/d'], true],
  [['site/spBv1.0/g/+/e', 'site/spBv1.0/g/+/e/+'], false],
  [['#'], false],
])('the filters %j leave out messages of the edge node: %s', (filters, isNarrow) => {
  expect(filterAdvice('site/spBv1.0/g/DDATA/e/d', filters).includes('site/spBv1.0/g/+/e/#')).toBe(isNarrow)
})

test('a new connection ends the births, because a newer one may be missed', () => {
  const decoding = new Decoding({ decode: 'sparkplug' }, ['#'])
  const notes: string[] = []
  const print = decoding.printer(() => '', { env: {}, stderr: { write: (text: string) => notes.push(text) } } as never)
  const receive = decoding.following(
    (topic, packet) => print({ topic, packet, payload: packet.payload } as never) === '',
  )
  const client = { stream: {} }
  const send = (kind: string, payload: Buffer) =>
    void receive(`spBv1.0/g/${kind}/e`, { payload } as never, client as never)
  send('NBIRTH', birth(0, 'a'))
  send('NDATA', data(1))
  client.stream = {}
  send('NDATA', data(2))
  expect(notes).toEqual([expect.stringContaining('the connection was lost')])
})
