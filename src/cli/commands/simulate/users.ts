import { api } from '../../../admin/api/index.ts'
import { parseDuration } from '../../../admin/api/units.ts'
import { AdminClient, AdminRefusal } from '../../support/admin/client.ts'
import { CliError, Exit, note, type Io, warn } from '../../support/io.ts'
import type { SimulateFlags } from '../simulate.ts'

const group = 'simulate'

/** The stored users of the devices of `--faults`. It removes only those that it has added. */
export class SimulatedUsers {
  readonly #admin: AdminClient
  readonly #passwords = new Map<string, string>()

  private constructor(admin: AdminClient) {
    this.#admin = admin
  }

  /** @throws CliError if the broker cannot have such users */
  static async open(flags: SimulateFlags, io: Io): Promise<SimulatedUsers> {
    const admin = await AdminClient.of(flags, io.env)
    const { unused } = await admin.call(api.access.users, { limit: 1 })
    if (unused !== undefined)
      throw new CliError(
        Exit.refused,
        '--faults needs a broker that authenticates with the built-in database. To try it, run godwit init and godwit start in an ' +
          'empty directory; or add to the configuration: auth: { stored: true }',
      )
    note(io, `adding ${flags.devices} users to group ${group} at ${admin.origin}, until the simulation ends`)
    const silentAfter = await silentAfterAt(admin)
    if (silentAfter !== undefined && parseDuration(silentAfter) >= flags.seconds)
      warn(
        io,
        `no device will be listed as silent, because that takes ${silentAfter}. Run for longer, or add this to ` +
          `the configuration and reload it: devices: { groups: { ${group}: { silentAfter: 10s } } }`,
      )
    return new SimulatedUsers(admin)
  }

  /** @throws CliError, also if the user exists */
  async add(name: string): Promise<void> {
    try {
      const { password } = await this.#admin.call(api.access.addUser, { name, groups: [group] })
      this.#passwords.set(name, password!)
    } catch (error) {
      if (!(error instanceof AdminRefusal) || !['exists', 'read-only'].includes(error.error)) throw error
      const remedy = 'use another --prefix; to remove users left by a killed simulation, run godwit users rm'
      throw new CliError(Exit.refused, `the user ${JSON.stringify(name)} already exists: ${remedy}`)
    }
  }

  passwordOf(name: string): string | undefined {
    return this.#passwords.get(name)
  }

  /** Also removes the device from the list. @throws CliError */
  async remove(name: string): Promise<void> {
    if (!this.#passwords.delete(name)) return
    await this.#admin.call(api.access.deleteUser, { name })
    await this.#admin.call(api.devices.delete, { id: name, user: name }).catch(unlessNotFound)
  }
}

/** Undefined: the broker does not show its configuration, as in some host programs. */
async function silentAfterAt(admin: AdminClient): Promise<string | undefined> {
  const shown = await admin.call(api.config.show, {}).catch(unlessNotFound)
  const valueOf = (wanted: string) => shown?.settings.find(({ key }) => key === wanted)?.value as string | undefined
  return shown && (valueOf(`devices.groups.${group}.silentAfter`) ?? valueOf('devices.silentAfter') ?? '1d')
}

function unlessNotFound(error: unknown): undefined {
  if (error instanceof AdminRefusal && error.exit === Exit.notFound) return undefined
  throw error
}
