import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { connect, type Socket } from 'node:net'
import { join } from 'node:path'
import mqttPacket, { type IConnectPacket } from 'mqtt-packet'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { AuthFiles } from '../support/auth.ts'
import { main, Program, readListeners, temporary } from '../support/program.ts'
import { connectPacket } from '../support/raw.ts'
import { as, logInAt, nodeOf } from './kit.ts'
import { pollTimeoutMs } from '../support/timeouts.ts'

const bytesOf = (packet: Partial<IConnectPacket>): Buffer =>
  mqttPacket.generate(connectPacket(5, { clientId: '', ...packet }), { protocolVersion: 5 })

/** A socket that its client never closes. Resolves after the answer to `packet`, or at its end. */
async function hold(port: number, packet?: Partial<IConnectPacket>): Promise<Socket> {
  const socket = connect({ port, host: '127.0.0.1', allowHalfOpen: true }).on('error', () => {})
  onTestFinished(() => void socket.destroy())
  await once(socket, 'connect')
  if (packet === undefined) return socket
  socket.write(bytesOf(packet))
  return new Promise((resolve) => ['data', 'end', 'close'].map((event) => socket.once(event, () => resolve(socket))))
}

async function start(engine: string, yaml: string) {
  vi.stubEnv('GODWIT_SOCKET_ENGINE', engine)
  onTestFinished(() => void vi.unstubAllEnvs())
  const files = new AuthFiles()
  await files.users({ eve: { password: 'pw' }, ann: { password: 'pw' } })
  return nodeOf(files, `auth: { users: users.yaml }\nlimits: { sharePercent: 50 }\ntemporaryRefusals: code\n${yaml}`)
}

const url = "url: 'tcp://127.0.0.1:0'"
const scram = {
  properties: { authenticationMethod: 'SCRAM-SHA-256', authenticationData: Buffer.from('n,,n=eve,r=abcdefgh') },
}

describe.each(['auto', 'node'])('engine %s', (engine) => {
  describe.each([
    ['the broker', `listeners: [{ ${url} }]\nmaxConnections: 4`],
    ['a listener', `listeners: [{ ${url}, maxConnections: 4 }]`],
  ])('maxConnections of %s', (_, yaml) => {
    test.for([
      ['are silent', undefined],
      ['are above their share', as('eve', 'pw')],
      ['were taken over', { ...as('eve', 'pw'), clientId: 'same' }],
    ] as const)('does not count sockets that %s', async ([, packet]) => {
      const { ports, codeOf } = await start(engine, yaml)
      for (let count = 0; count < 5; count++) await hold(ports[0]!, packet)
      expect(await codeOf(0, as('ann', 'pw'))).toBe(0)
    })
  })

  test('sockets that were opened below the limit cannot exceed it', async () => {
    const { ports } = await start(engine, `listeners: [{ ${url}, maxConnections: 2, auth: {}, allowAnonymous: true }]`)
    const sockets = [await hold(ports[0]!), await hold(ports[0]!), await hold(ports[0]!)]
    await (await logInAt(ports[0]!))[0].disconnect()
    const codes = []
    for (const socket of sockets) {
      socket.write(bytesOf({}))
      codes.push(((await once(socket, 'data'))[0] as Buffer)[3])
    }
    expect(codes).toEqual([0, 0, 0x97])
  })

  test.for([
    ['silent', undefined],
    ['refused', { clientId: 'x'.repeat(2000) }],
    ['stalled', scram],
  ] as const)('at the limit of open files, %s sockets give way', { tags: ['slow'] }, async ([kind, packet]) => {
    const folder = temporary()
    const files = new AuthFiles()
    await files.users({ ann: { password: 'pw' }, eve: { scram: 'pw' } })
    const auth = `auth: { users: '${join(files.folder, 'users.yaml')}', scram: true }\nlimits: { connectSeconds: 3600, clientIdBytes: 100 }`
    writeFileSync(join(folder, 'godwit.yaml'), `listeners: [{ ${url} }]\nadmin: { listen: off }\n${auth}`)
    const line = 'ulimit -n 128; exec "$0" "$1" start --config godwit.yaml --data data'
    const env = { GODWIT_SOCKET_ENGINE: engine, GODWIT_THREADS: '0' }
    const { port } = await readListeners(new Program('sh', ['-c', line, process.execPath, main], { cwd: folder, env }))
    for (let count = 0; count < 80; count++) await hold(port, packet)
    const logIn = async (): Promise<number> => (await logInAt(port, as('ann', 'pw')))[1]
    expect(await (kind === 'stalled' ? vi.waitFor(logIn, pollTimeoutMs) : logIn())).toBe(0)
  })
})
