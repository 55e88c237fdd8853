// The first connection of a device with MQTT 3.1.1. It neither encodes nor parses packets, so that the broker limits the rate.
import net from 'node:net'
import mqttPacket from 'mqtt-packet'

/** All ids have the 15 digits of an IMEI. */
export const idOf = (device) => String(350_000_000_000_000 + device)
export const topicOf = (device, leaf) => `d/${idOf(device)}/${leaf}`

const encoded = (...packets) => Buffer.concat(packets.map((packet) => mqttPacket.generate(packet))).toString('latin1')
const subscriptions = ['set', 'config', 'update/#'].map((leaf) => ({ topic: topicOf(0, leaf), qos: 1 }))
const requestParts = encoded(
  { cmd: 'connect', clientId: idOf(0), clean: false, keepalive: 0 },
  { cmd: 'subscribe', messageId: 1, subscriptions },
  { cmd: 'publish', messageId: 2, topic: topicOf(0, 'state'), payload: 's'.repeat(100), qos: 1, retain: true },
).split(idOf(0))
const acceptance = encoded(
  { cmd: 'connack', returnCode: 0 },
  { cmd: 'suback', messageId: 1, granted: [1, 1, 1] },
  { cmd: 'puback', messageId: 2 },
)
const buffer = Buffer.alloc(1024)

/**
 * Subscribes, publishes a retained state, and disconnects.
 * @param timeoutMs how long the broker may be silent; 0: no limit
 * @returns undefined if the broker has accepted all that, or else its answer
 */
export function connectFirstTime(port, device, timeoutMs = 0) {
  return new Promise((resolve) => {
    let answer = ''
    let failure = ''
    const callback = (length) => {
      answer += buffer.toString('latin1', 0, length)
      // After an orderly close, the port could not be used again for a minute.
      if (answer.length >= acceptance.length) socket.resetAndDestroy()
    }
    const socket = net.connect({ port, host: '127.0.0.1', onread: { buffer, callback } })
    socket.write(requestParts.join(idOf(device)), 'latin1')
    if (timeoutMs > 0) socket.setTimeout(timeoutMs, () => socket.destroy(new Error('no answer in time')))
    socket.on('error', ({ message }) => (failure = `, ${message}`))
    socket.on('close', () => {
      resolve(answer === acceptance ? undefined : `answer "${Buffer.from(answer, 'latin1').toString('hex')}"${failure}`)
    })
  })
}
