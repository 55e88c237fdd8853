// Publishing through the REST API.
import assert from 'node:assert/strict'
import { call, encoded, sendAll } from '../kit/http.mjs'
import { cpuOf } from '../kit/meter.mjs'
import { cpuAtMost } from '../kit/targets.mjs'
import { readingsOf } from '../kit/work.mjs'

/** godwit also delivers each message, with QoS 0, to the subscriber that counts them. */
const post = {
  title: '`POST /v1/messages`',
  unit: 'message',
  sizes: () => [
    { name: '1 message', batch: 1, target: cpuAtMost(2.5) },
    { name: '100 messages', batch: 100, target: cpuAtMost(3) },
  ],
  async *measure(stage, sizes) {
    const broker = await stage.godwit()
    const subscriber = await stage.device(broker.port, 'subscriber')
    await subscriber.subscribe('devices/#', 0)
    yield* measurePosts(stage, cpuOf(broker), broker.api, sizes, (count) => subscriber.expect(count))
  },
  baseline: {
    name: 'bare `node:http`',
    async *measure(stage, sizes) {
      const server = await stage.program('http-server')
      let sent = 0
      yield* measurePosts(stage, cpuOf(server), server, sizes, async (count) => {
        sent += count
        assert.equal((await call(server, `/${sent}`)).received, sent)
      })
    },
  },
}

async function* measurePosts(stage, cpuNs, api, sizes, expectReceived) {
  const readingOf = readingsOf(100)
  const messageOf = (_, at) => ({ topic: `devices/meter-${at}/commands`, payload: readingOf(at), qos: 1 })
  for (const { batch } of sizes) {
    const request = encoded(api, '/v1/messages', { messages: Array.from({ length: batch }, messageOf) })
    const check = ({ accepted }) => assert.equal(accepted, batch)
    yield stage.meter.sustained(cpuNs, 32 * batch, async (count) => {
      await sendAll(api, count / batch, () => request, check)
      await expectReceived(count)
    })
  }
}

export const restRows = { post }
