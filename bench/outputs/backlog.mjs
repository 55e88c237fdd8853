// A backlog of 10 M messages: the memory while it waits, and how fast it is sent. The destination is a webhook that discards its input.
import { once } from 'node:events'
import http from 'node:http'
import { setTimeout as delay } from 'node:timers/promises'

const mebibytes = (bytes) => Math.round(bytes / 2 ** 20)

export default async function backlog({ messages = 10_000_000, withBroker, print }) {
  const server = http.createServer((request, response) => request.resume().on('end', () => response.end()))
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const to = `http://127.0.0.1:${server.address().port}/`
  for (const count of [Math.ceil(messages / 10), messages])
    await withBroker({ outputs: { hook: { filter: 'plant/#', to, batch: 1000, maxBytes: '8G' } } }, async (broker) => {
      await broker.pause('hook')
      print(
        `backlog of ${count.toLocaleString('en')}: resident memory before, MiB`,
        mebibytes(broker.memory().residentBytes),
      )
      const startMs = performance.now()
      await broker.publish('plant/7/telemetry', count)
      print('  stored, messages/s', Math.round((count * 1000) / (performance.now() - startMs)))
      await delay(2000)
      print('  size, MiB', mebibytes((await broker.call('GET', 'outputs/hook')).lagBytes))
      print('  resident memory while it waits, MiB', mebibytes(broker.memory().residentBytes))
      const startNs = broker.processorNs()
      print('  sent, messages/s', Math.round(count / (await broker.drain('hook'))))
      print('  CPU time for each, us', (broker.processorNs() - startNs) / count / 1000)
      print('  peak of resident memory, MiB', mebibytes(broker.memory().peakBytes))
      const { sent } = await broker.call('GET', 'outputs/hook')
      if (sent !== count) throw new Error(`${sent} of ${count} messages were sent`)
    })
  server.close()
}
