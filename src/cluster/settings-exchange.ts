import { type Channel, ChannelKind, type OpenChannel } from '../coordination/port/channel.ts'
import { writing } from '../coordination/port/wire/fields.ts'
import type { RecordReader } from '../store/records/codec.ts'
import { settingsFrames } from './frames.ts'

/** One setting of a node, in a form that can be compared. */
export interface ComparedSetting {
  /** `log-in`, `permissions`, `queues` or `outputs`. */
  readonly section: string
  readonly key: string
  /** A hash of its value, so it shows no secret. */
  readonly digest: string
  readonly effect: SettingEffect
}

/** What it means if two nodes differ in a setting. The numbers are on the wire. */
export const SettingEffect = {
  other: 0,
  /** One of them allows what the other one refuses. */
  access: 1,
  /** As `access`, but only if both have the setting. */
  accessIfBoth: 2,
  /** The node that has the setting is more open. Its key says in what way. */
  opens: 3,
} as const
export type SettingEffect = (typeof SettingEffect)[keyof typeof SettingEffect]

/** How this node and another one differ in a section. */
export interface SettingsDifference {
  readonly node: string
  readonly section: string
  /** Each is missing on one of them, or has another value there. */
  readonly settings: readonly (ComparedSetting & { readonly isOwn: boolean })[]
}

/** Each node sends its settings to all others, on a new link and after a change. */
export class SettingsExchange {
  onCompared = (): void => {}
  readonly #onlyListens: boolean
  readonly #channel: Channel
  readonly #linked = new Set<string>()
  readonly #others = new Map<string, readonly ComparedSetting[]>()
  /** Also to nodes whose link has ended. */
  readonly #differences = new Map<string, readonly SettingsDifference[]>()
  #own: readonly ComparedSetting[] | undefined = undefined

  constructor(open: OpenChannel, { onlyListens = false } = {}) {
    this.#onlyListens = onlyListens
    this.#channel = open(ChannelKind.settings, {
      frame: (from, reader) => this.#receive(from, reader),
      linked: (node) => {
        this.#linked.add(node)
        this.#send(node)
      },
      unlinked: (node) => {
        for (const known of [this.#linked, this.#others]) known.delete(node)
      },
    })
  }

  get self(): string {
    return this.#channel.self
  }

  /** To the nodes that have a link now. */
  get differences(): readonly SettingsDifference[] {
    return [...this.#others.keys()].flatMap((node) => this.#differences.get(node) ?? [])
  }

  /** The result of the last comparison with a node, which may have stopped since. Undefined: there was none. */
  lastDifferencesTo(node: string): readonly SettingsDifference[] | undefined {
    return this.#differences.get(node)
  }

  /** Sets the settings of this node. */
  publish(settings: readonly ComparedSetting[]): void {
    this.#own = settings
    for (const node of this.#linked) this.#send(node)
    for (const node of this.#others.keys()) this.#compare(node)
  }

  #send(node: string): void {
    const settings = this.#own
    if (settings !== undefined && !this.#onlyListens)
      this.#channel.send(node, writing(settingsFrames, { type: 'settings', settings }))
  }

  #receive(node: string, reader: RecordReader): void {
    const frame = settingsFrames.read(reader)
    if (frame === undefined) return
    this.#others.set(node, frame.settings)
    this.#compare(node)
  }

  #compare(node: string): void {
    if (this.#own === undefined) return
    this.#differences.set(node, differencesOf(this.#own, node, this.#others.get(node)!))
    this.onCompared()
  }
}

function differencesOf(
  own: readonly ComparedSetting[],
  node: string,
  theirs: readonly ComparedSetting[],
): SettingsDifference[] {
  const byKey = (settings: readonly ComparedSetting[]) => new Map(settings.map((one) => [one.key, one]))
  const [here, there] = [byKey(own), byKey(theirs)]
  const differing = [...new Map([...there, ...here]).values()]
    .filter(({ key, effect }) => effect !== SettingEffect.accessIfBoth || (here.has(key) && there.has(key)))
    .filter(({ key }) => here.get(key)?.digest !== there.get(key)?.digest)
    .map((setting) => ({ ...setting, isOwn: here.has(setting.key) }))
  const bySection = Map.groupBy(differing, ({ section }) => section)
  return Array.from(bySection, ([section, settings]) => ({ node, section, settings }))
}
