// A bridge with QoS 1 between two brokers. The remote one stores each message in a stream before it acknowledges it.
export default async function bridge(bench) {
  for (const receiveMaximum of [1024, 4096]) await measure(bench, receiveMaximum)
}

async function measure({ messages = 2_000_000, withBroker, print }, receiveMaximum) {
  const streams = { all: { filter: 'plant/#', maxBytes: '8G' } }
  await withBroker({ streams, limits: { receiveMaximum } }, (remote) =>
    withBroker({ bridges: { cloud: { url: `mqtt://127.0.0.1:${remote.port}`, out: 'plant/#' } } }, async (local) => {
      await local.pause('cloud')
      await local.publish('plant/7/telemetry', messages)
      const [localNs, remoteNs] = [local.processorNs(), remote.processorNs()]
      print(
        `bridge, receive maximum ${receiveMaximum}: backlog, messages/s`,
        Math.round(messages / (await local.drain('cloud'))),
      )
      print('  CPU time of the sender for each, us', (local.processorNs() - localNs) / messages / 1000)
      print('  CPU time of the receiver for each, us', (remote.processorNs() - remoteNs) / messages / 1000)
      const startMs = performance.now()
      await local.publish('plant/7/telemetry', messages)
      await local.drain('cloud')
      print('  published and sent, messages/s', Math.round((messages * 1000) / (performance.now() - startMs)))
      const { sent } = await local.call('GET', 'outputs/cloud')
      if (sent !== 2 * messages) throw new Error(`${sent} of ${2 * messages} messages were sent`)
    }),
  )
}
