import type { Durability } from '../../store/port.ts'
import type { ParsedFile, ProblemPlace } from './file.ts'
import type { RequestedListener } from './listeners.ts'
import type { Problem } from './problem.ts'

interface RequestedClasses {
  /** The class that a flag or variable sets. */
  readonly override: { readonly name: Durability | undefined; readonly source: string }
  readonly file: ParsedFile | undefined
  readonly listeners: readonly RequestedListener[]
  readonly configuresReplica: boolean
  /** The same, except at a reload: the replica of the start determines which classes exist. */
  readonly usesReplica: boolean
}

/** The classes that apply, with their defaults. `byListener` is in the order of the listeners. Adds mistakes to `problems`. */
export function durabilitiesOf(requested: RequestedClasses, problems: Problem[]) {
  const { override, file, listeners, configuresReplica, usesReplica } = requested
  const message = configuresReplica
    ? 'replicated needs a replica, and this broker was started without one: restart the broker'
    : 'replicated needs a replica: set replica or GODWIT_REPLICA, or choose fsync'
  const resolve = (name: Durability, where: () => ProblemPlace): Durability => {
    if (name === 'replicated' && !(configuresReplica && usesReplica)) problems.push({ ...where(), message })
    // A store with a replica syncs each record.
    return usesReplica && name === 'os' ? 'fsync' : name
  }
  const general = override.name ?? file?.values.durability
  const generalPlace = (): ProblemPlace => (override.name ? { source: override.source } : file!.where(['durability']))
  const durability = general ? resolve(general, generalPlace) : usesReplica ? 'replicated' : 'fsync'
  const byListener = listeners.map(({ durability: own, where }) =>
    own ? resolve(own, () => where('durability')) : durability,
  )
  const durabilityByTopic = (file?.values.durabilityByTopic ?? []).map((rule, at) => ({
    filter: rule.filter,
    durability: resolve(rule.durability, () => file!.where(['durabilityByTopic', at, 'durability'])),
  }))
  const all = [durability, ...byListener, ...durabilityByTopic.map((rule) => rule.durability)]
  return { durability, durabilityByTopic, byListener, onDisk: all.some((name) => name !== 'memory') }
}
