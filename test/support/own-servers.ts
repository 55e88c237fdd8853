import { once } from 'node:events'
import { createServer as createHttpServer } from 'node:http'
import { type AddressInfo, createServer, type Server } from 'node:net'
import { onTestFinished } from 'vitest'
import { createWebSocketStream, WebSocketServer } from 'ws'
import type { GodwitBroker } from '../../src/index.ts'

/** Listens on a free port of loopback until the test ends. @returns the port */
export async function listen(server: Server): Promise<number> {
  await once(server.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => void server.close())
  return (server.address() as AddressInfo).port
}

/** The servers of a host program, which pass their clients to `handle`. */
export async function ownServers(handle: GodwitBroker['handle']): Promise<{ tcp: string; ws: string }> {
  const http = createHttpServer()
  new WebSocketServer({ server: http }).on('connection', (socket, request) =>
    handle(createWebSocketStream(socket), request),
  )
  const [tcp, ws] = [await listen(createServer(handle)), await listen(http)]
  return { tcp: `tcp://127.0.0.1:${tcp}`, ws: `ws://127.0.0.1:${ws}/mqtt` }
}
