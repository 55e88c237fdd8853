import type { Hooks } from '../clients/connections/hooks.ts'
import type { Store } from '../store/port.ts'
import { numberCodec } from '../store/tables/codecs.ts'
import type { Table } from '../store/tables/table.ts'
import type { Config } from './config/config.ts'
import { authorizes, howToAllowAll } from './config/open-access.ts'
import { ConfigError } from './config/problem.ts'
import { hasRulesAt } from './config/rule-sources.ts'
import { hasOnlyStoredRules, type StoredView } from './policy-set.ts'

/** The key of the listeners without their own `auth`. */
const general = ''

/** Remembers for which listeners the configuration has had ACL rules, so that a start notices their loss, as a reload does. */
export class RestrictedListeners {
  /** By `authName`. */
  readonly #names: Table<number>

  constructor(store: Store) {
    this.#names = store.table('restricted-listeners', numberCodec)
  }

  /** @throws ConfigError if a listener has lost its rules, and the configuration does not say that this is intended */
  check(config: Config, hooks: Hooks, stored: StoredView): void {
    const { listeners, allowsAll, file } = config
    // Without its acl_file, a mosquitto.conf allows everything, and has no other way to say so.
    if (allowsAll || file?.converted || authorizes(hooks) || hasOnlyStoredRules(config, stored)) return
    // The rules of the other listeners also apply to one with its own `auth`.
    const hadRules = (name = general): boolean => this.#names.has(name) || this.#names.has(general)
    const names = listeners.length === 0 ? [undefined] : listeners.map(({ authName }) => authName)
    const opened = names.filter((name) => hadRules(name) && !hasRulesAt(config, name))
    if (opened.length === 0) return
    const which = opened[0] === undefined ? '' : ` for the listener ${opened[0]}`
    const remedy = file ? 'Restore the rules' : 'Name its configuration file with --config'
    const message =
      `the broker in ${config.data} last ran with ACL rules${which}, and now has none, so every client could read and write ` +
      `every topic. ${remedy}. ${howToAllowAll(file?.name)}`
    throw new ConfigError([{ source: file?.name ?? 'permissions', message }])
  }

  /** Call it when a start has succeeded, and with each reload. */
  record(config: Config): void {
    const all = [undefined, ...(config.listenerAuth?.keys() ?? [])]
    const names = new Set(all.filter((name) => hasRulesAt(config, name)).map((name) => name ?? general))
    for (const name of this.#names.keys()) if (!names.has(name)) this.#names.delete(name)
    for (const name of names) if (!this.#names.has(name)) this.#names.set(name, 1)
  }
}
