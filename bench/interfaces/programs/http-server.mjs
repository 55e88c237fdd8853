// A bare HTTP server: the baseline of the REST API, and the target of webhooks. It parses each POST, and counts its messages.
// `GET /COUNT` responds when that many have arrived in all.
import http from 'node:http'

let received = 0
/** Webhook messages that came after a later one of their topic, or twice. */
let outOfOrder = 0
const lastSeqs = new Map()
let waiting

function take({ messages, topic, payload }) {
  if (messages) return messages.length
  if (!(payload.seq > (lastSeqs.get(topic) ?? -1))) outOfOrder++
  lastSeqs.set(topic, payload.seq)
  return 1
}

function respond(response, body) {
  response.setHeader('content-type', 'application/json').end(JSON.stringify(body))
}

const server = http.createServer((request, response) => {
  const chunks = []
  request.on('data', (chunk) => chunks.push(chunk))
  request.on('end', () => {
    if (request.method === 'GET') waiting = { count: Number(request.url.slice(1)), response }
    else {
      const accepted = take(JSON.parse(Buffer.concat(chunks)))
      received += accepted
      respond(response, { accepted })
    }
    if (waiting === undefined || received < waiting.count) return
    respond(waiting.response, { received, outOfOrder })
    waiting = undefined
  })
})
server.listen(0, '127.0.0.1', () => process.send({ url: `http://127.0.0.1:${server.address().port}` }))
process.on('disconnect', () => process.exit())
