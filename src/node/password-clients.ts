import type { Identity } from '../clients/access/identity.ts'
import { PasswordUses } from '../clients/access/login/password-uses.ts'
import type { Client } from '../clients/connections/client.ts'
import { isMqttClient } from '../clients/connections/mqtt-client.ts'
import { inSlices, itemsPerStep, type Steps } from '../base/util/steps.ts'
import { methodsBySource } from '../fleet/devices/connections.ts'
import { settingsFor } from '../fleet/devices/groups.ts'
import { isLibraryId } from '../fleet/devices/nameless-ids.ts'
import { defaultDeviceSettings } from '../fleet/devices/settings.ts'
import type { FleetBroker } from '../fleet/fleet-broker.ts'
import { isAssignedId } from '../sessions/client-key.ts'
import type { Config } from './config/config.ts'
import { sectionsOf } from './user-files.ts'

const sweepMs = 3_600_000

/**
 * Records the clients that use a password and have no device of their own, for `godwit users passwd --migrated`. The registry omits
 * them, or shows only the last of several that share an entry. A broker without `auth.certificate` records nothing.
 */
export class PasswordClients {
  readonly #broker: FleetBroker
  readonly #uses: PasswordUses
  #devices = defaultDeviceSettings
  /** Undefined: nothing is recorded. */
  #stopSweeps: (() => void) | undefined = undefined

  constructor(broker: FleetBroker) {
    const { collections, clock, identities } = broker.parts
    this.#broker = broker
    this.#uses = new PasswordUses(collections, clock)
    identities.onLogIn = (client, identity) => this.#note(client, identity)
  }

  /** Call it at the start and with each reload. */
  configure(config: Config): void {
    this.#devices = config.devices ?? defaultDeviceSettings
    if (!sectionsOf(config).some(({ certificate }) => certificate)) return this.stop()
    if (this.#stopSweeps) return
    const { clock, watchdogs } = this.#broker.parts
    const sweep = (): void => void inSlices(this.#sweep(), clock)
    this.#stopSweeps = clock.every(sweepMs, sweep)
    if (watchdogs.size > 0) sweep()
  }

  stop(): void {
    this.#stopSweeps?.()
    this.#stopSweeps = undefined
  }

  /** A connection can last longer than its use is remembered. */
  *#sweep(): Steps<void> {
    const { watchdogs, identities } = this.#broker.parts
    let steps = 0
    for (const client of [...watchdogs.keys()]) {
      const identity = identities.get(client)?.identity
      if (identity) this.#note(client, identity)
      if (++steps % itemsPerStep === 0) yield
    }
    const expiry = this.#uses.forgetExpired()
    while (this.#stopSweeps && !expiry.next().done) yield
  }

  #note(client: Client, { user, tenant, source, groups = [], clientId }: Identity): void {
    if (!this.#stopSweeps || methodsBySource[source] !== 'password' || this.#broker.parts.store.full) return
    if (!isMqttClient(client)) return this.#uses.note(user, '')
    // An operator who tests the password does not show that a device needs it.
    if (client.isTool) return
    const id = client.listener.userNameAsClientId ? user : (clientId ?? client.clientId)
    const { identifyBy, isListed } = settingsFor(this.#devices, groups)
    if (!isListed || identifyBy === 'user' || isAssignedId(id) || isLibraryId(id)) this.#uses.note(user, id)
    // Either two devices have this ID, or one of them falls back to its password.
    else if (this.#broker.devices.live.lastAuthenticationOf({ id, user, tenant }) === 'certificate')
      this.#uses.note(user, '')
  }
}
