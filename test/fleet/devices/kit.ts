import { X509Certificate } from 'node:crypto'
import type { IConnectPacket } from 'mqtt-packet'
import type { Affiliation, Credentials } from '../../../src/clients/access/identity.ts'
import { openToAll } from '../../../src/clients/access/authorization/authorization.ts'
import type { Chain, LogIn } from '../../../src/clients/access/login/chain.ts'
import type { FleetBroker, FleetBrokerOptions } from '../../../src/fleet/fleet-broker.ts'
import type { Device, ListGap } from '../../../src/fleet/devices/device.ts'
import { defaultDeviceSettings, type DeviceSettings } from '../../../src/fleet/devices/settings.ts'
import type { PeerCertificate } from '../../../src/base/host.ts'
import { MemoryStore } from '../../../src/store/memory-store.ts'
import { finish } from '../../../src/base/util/steps.ts'
import { datedCertificate } from '../../support/certificates.ts'
import { InProcessBroker, type InProcessClient } from '../../support/in-process-broker.ts'
import { connectPacket } from '../../support/raw.ts'

export const dayMs = 86_400_000

/** A verified certificate between two Unix times. */
export async function peerCertificate(fromMs: number, toMs: number) {
  const dayOf = (ms: number): number => (ms - Date.now()) / dayMs
  const { cert } = await datedCertificate('device', dayOf(fromMs), dayOf(toMs))
  return { ...new X509Certificate(cert).toLegacyObject(), authorized: true }
}

/** The devices as the admin API reads them, sorted by id. */
export function listOf({ devices }: FleetBroker): Device[] {
  const all: Device[] = []
  finish(devices.refresh())
  finish(devices.visit((device) => all.push(device)))
  return all.sort((one, other) => one.id.localeCompare(other.id))
}

/** What the list cannot tell. */
export function gapsOf({ devices }: FleetBroker): ListGap[] {
  const gaps: ListGap[] = []
  finish(devices.refresh())
  finish(
    devices.visit(
      () => {},
      undefined,
      (gap) => gaps.push(gap),
    ),
  )
  return gaps
}

/** The state of each device by its id, with `+` if it is connected. */
export function statesOf(broker: FleetBroker): Record<string, string> {
  return Object.fromEntries(listOf(broker).map(({ id, state, isConnected }) => [id, state + (isConnected ? '+' : '')]))
}

/** A broker whose users have the password `right`, and whose devices are silent after a minute. Without users, nobody logs in. */
export class Site extends InProcessBroker {
  /** Changes of the table of devices. */
  readonly written: { rows: number }
  readonly store: MemoryStore

  constructor(
    users?: Record<string, Affiliation>,
    settings: Partial<DeviceSettings> = {},
    options: Partial<FleetBrokerOptions> = {},
  ) {
    const known = new Map(Object.entries(users ?? {}))
    const logIn = ({ username: user = '', password = new Uint8Array() }: Credentials): LogIn =>
      known.has(user) && Buffer.from(password).toString() === 'right'
        ? { identity: { user, source: 'users', ...known.get(user) } }
        : { denied: 'wrong password', by: 'users' }
    const chain = { authenticate: logIn } as unknown as Chain
    const store = new MemoryStore()
    const written = { rows: 0 }
    const table = store.table('devices', { write() {}, read: () => '' })
    const set = table.set.bind(table)
    table.set = (key, value) => (written.rows++, set(key, value))
    super({
      store,
      devices: { ...defaultDeviceSettings, silentAfterMs: 60_000, ...settings },
      policySet: { ...openToAll, has: (user) => known.has(user) },
      ...(users && {
        access: { logIns: { chain, scram: undefined, separate: false, takesOver: false }, audit: undefined },
      }),
      ...options,
    })
    this.store = store
    this.written = written
    this.broker.devices.useUsers({
      size: known.size,
      get: (user) => known.get(user),
      names: () => known.keys(),
      accountOf: (user) => (known.has(user) ? this.broker.parts.accounts.ofFile(user) : ''),
    })
    this.advance(1000)
  }

  get states(): Record<string, string> {
    return statesOf(this.broker)
  }

  device(id: string): Device | undefined {
    return listOf(this.broker).find((device) => device.id === id)
  }

  logIn(id: string, username = id, more: Partial<IConnectPacket> = {}): InProcessClient {
    return this.client(id, { username, password: Buffer.from('right'), ...more })
  }

  /** Logs in with its password, over a connection with this certificate. */
  present(certificate: PeerCertificate | undefined, clientId: string, username = clientId): InProcessClient {
    const client = this.open()
    Object.assign(client.connection.transport, { certificate })
    return client.send(connectPacket(5, { clientId, username, password: Buffer.from('right'), keepalive: 0 }))
  }

  /** Connects, publishes and disconnects, in one tick. */
  visit(id: string, username?: string): void {
    const client = username === undefined ? this.client(id) : this.logIn(id, username)
    client.publish('t').close()
    this.advance(100)
  }

  /** Tries a wrong password, and waits for the refusal. */
  guess(clientId: string, username = clientId): void {
    const client = this.open(5, `192.0.2.${Math.floor(this.nowMs / 100) % 250}:1`)
    client.send(connectPacket(5, { clientId, username, password: Buffer.from('wrong') }))
    do this.advance(100)
    while (!client.closed)
  }

  /** Lets a long time pass in few ticks, and then runs some scans. */
  skip(ms: number): void {
    this.suspend(ms)
    this.advance(50_000)
  }
}
