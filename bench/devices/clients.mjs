// The clients of commands.mjs that use TCP. They have a process of their own, because each socket takes a descriptor at both ends.
//   connected PORT COUNT the users from `connected-0` on subscribe to their topics, and acknowledge each message
//   updated PORT COUNT   the same with the users from `updated-0` on, which also report a success after 0 to 1,000 ms
//   events PORT          the user `events` subscribes to the outcomes of commands
// The process sends a message when it has subscribed, and answers each message with the number of PUBLISH packets so far.
import net from 'node:net'
import { setPriority } from 'node:os'
import packets from 'mqtt-packet'
import { batchesOf, connectOf } from './fleet.mjs'

const [role, port, count] = process.argv.slice(2)
let received = 0

// Real devices do not take CPU time from the broker and the bystander.
setPriority(10)
process.on('disconnect', () => process.exit())
if (role === 'events') await subscribe('events', '$events/command/#', 0)
else
  for (const batch of batchesOf(Number(count), 200))
    await Promise.all(batch.map((at) => subscribe(`${role}-${at}`, `devices/${role}-${at}/set`, 1)))
process.on('message', () => process.send(received))
process.send(received)

function subscribe(name, topic, qos) {
  return new Promise((resolve, reject) => {
    const socket = net.connect({ port: Number(port), host: '127.0.0.1', noDelay: true })
    const send = (packet) => socket.write(packets.generate(packet))
    const success = { cmd: 'publish', topic: `devices/${name}/result`, payload: '{"ok":true}', qos: 1, messageId: 2 }
    const parser = packets.parser().on('packet', ({ cmd, returnCode, granted, messageId }) => {
      if (cmd === 'publish') {
        received++
        if (qos > 0) send({ cmd: 'puback', messageId })
        if (role === 'updated') setTimeout(() => send(success), Math.random() * 1000)
      } else if (cmd === 'puback') return
      else if (returnCode === 0) send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic, qos }] })
      else if (granted?.[0] === qos) resolve()
      else reject(new Error(`${name} was refused in ${cmd}`))
    })
    socket.on('data', (bytes) => parser.parse(bytes)).write(connectOf(name))
  })
}
