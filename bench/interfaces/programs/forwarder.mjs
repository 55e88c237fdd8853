// node forwarder.mjs PORT FILTER URL
// What a user would write instead of an output: it subscribes with mqtt.js, and passes the messages on in order, to PostgreSQL or to a
// webhook. Unlike an output, it acknowledges a message that is only in its memory.
import http from 'node:http'
import { connectAsync } from 'mqtt'
import pg from 'pg'

const [port, filter, url] = process.argv.slice(2)
process.on('disconnect', () => process.exit())

async function openTable() {
  const database = new pg.Client(url)
  await database.connect()
  const insert =
    'insert into readings select * from unnest($1::timestamptz[], $2::text[], $3::int8[], $4::float8[], $5::float8[])'
  const columnsOf = (messages) => [
    messages.map(({ time }) => time),
    messages.map(({ topic }) => topic.split('/')[1]),
    ...['seq', 'temp', 'humidity'].map((field) => messages.map(({ payload }) => payload[field])),
  ]
  return { batch: 5000, send: (messages) => database.query(insert, columnsOf(messages)) }
}

function openWebhook() {
  const options = { method: 'POST', headers: { 'content-type': 'application/json' } }
  const send = ([message]) =>
    new Promise((resolve) => {
      http.request(url, options, (response) => response.resume().on('end', resolve)).end(JSON.stringify(message))
    })
  return { batch: 1, send }
}

const { batch, send } = url.startsWith('postgres') ? await openTable() : openWebhook()
let pending = []
let isSending = false

async function sendPending() {
  isSending = true
  while (pending.length > 0) {
    const messages = pending
    pending = []
    for (let at = 0; at < messages.length; at += batch) await send(messages.slice(at, at + batch))
  }
  isSending = false
}

const client = await connectAsync({ host: '127.0.0.1', port: Number(port), protocolVersion: 5, reconnectPeriod: 0 })
client.stream.setNoDelay(true)
client.on('message', (topic, bytes) => {
  pending.push({ time: new Date().toISOString(), topic, payload: JSON.parse(bytes) })
  if (!isSending) void sendPending()
})
await client.subscribeAsync(filter, { qos: 1 })
process.send({})
