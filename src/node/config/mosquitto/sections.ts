import { didYouMean } from '../suggest.ts'
import type { GoAuth } from './go-auth.ts'
import type { ConfLine } from './lines.ts'
import { confOptions } from './options.ts'
import { Plugins } from './plugins.ts'

const otherNames = new Map([
  ['retained_persistence', 'persistence'],
  ['listener_allow_anonymous', 'allow_anonymous'],
  ['maximum_qos', 'max_qos'],
  ['addresses', 'address'],
  ['clientid', 'remote_clientid'],
  ['username', 'remote_username'],
  ['password', 'remote_password'],
])
const repeatable = /^(topic|log_dest|log_type|websockets_origin)$/

/** The options of one listener or bridge, or the global ones. */
export class Section {
  /** The first option without which godwit would allow more than Mosquitto. Its note says why. */
  restriction: ConfLine | undefined = undefined
  goAuth: GoAuth | undefined = undefined
  readonly #lines = new Map<string, ConfLine[]>()

  get lines(): ConfLine[] {
    return [...this.#lines.values()].flat()
  }

  get(option: string): ConfLine | undefined {
    return this.#lines.get(option)?.at(-1)
  }

  all(option: string): readonly ConfLine[] {
    return this.#lines.get(option) ?? []
  }

  /** @throws ConfigError */
  add(line: ConfLine, option = otherNames.get(line.option) ?? line.option): void {
    const earlier = this.get(option)
    if (!earlier) return void this.#lines.set(option, [line])
    if (/^(password|acl|psk)_file$/.test(option) && earlier.value !== line.value)
      throw line.mistake(`is already set at ${earlier.place}`)
    if (!repeatable.test(option)) earlier.mark('ignored', `replaced by ${line.place}`)
    this.#lines.get(option)!.push(line)
  }

  restrict(line: ConfLine, note: string): void {
    line.mark('unsupported', note)
    this.restriction ??= line
  }

  /** Marks the lines of a listener or bridge that is not used. */
  leaveOut(note: string, isQuiet = true): void {
    for (const line of this.lines) line.mark('unsupported', note, isQuiet)
    this.restriction?.mark('unsupported', this.restriction.note, isQuiet)
  }
}

interface Sections {
  readonly global: Section
  readonly listeners: readonly Section[]
  readonly bridges: readonly Section[]
}

/** Assigns each option to the listeners or the bridge that it applies to, and marks it. @throws ConfigError */
export function sectionsOf(lines: readonly ConfLine[], awaitsImport: boolean): Sections {
  const perListener = isPerListener(lines)
  const global = new Section()
  const byDefault = new Section()
  const listeners: Section[] = []
  const bridges: Section[] = []
  const plugins = new Plugins()
  /** The current listener of each file. A file begins with the default listener. */
  const current = new Map<string, Section>()
  let latest = byDefault

  const sectionOf = (line: ConfLine, scope: string): Section => {
    const { option, source } = line
    if (option === 'port' || option === 'bind_address') {
      latest = current.get(source) ?? byDefault
      return byDefault
    }
    if (option === 'connection') bridges.push(new Section())
    if (scope === 'bridge') {
      if (bridges.length === 0) throw line.mistake('must come after a connection line')
      return bridges.at(-1)!
    }
    if (scope === 'global' || (scope === 'security' && !perListener)) return global
    if (option === 'listener') {
      listeners.push((latest = new Section()))
      current.set(source, latest)
    }
    // Versions of Mosquitto differ in the listener to which they apply such an option.
    if ((current.get(source) ?? byDefault) !== latest)
      throw line.mistake('follows a listener in another file: move it directly below its own listener')
    return latest
  }

  for (const line of lines) {
    if (line.option === 'include_dir') continue
    const known = confOptions.get(line.option.replace(/^(auth_opt_|plugin_opt_).*/, '$1*'))
    if (!known) throw line.mistake(`unknown option${didYouMean(line.option, [...confOptions.keys()])}`)
    const { scope, effect, note, neutral } = known
    if (neutral?.test(line.words.join(' '))) markNeutral(line)
    else if (effect === 'restricts') sectionOf(line, scope).restrict(line, note)
    else if (effect === 'stops') {
      line.obstacle = note
      // A converted configuration must not have the bridge without its restriction.
      if (scope === 'bridge') sectionOf(line, scope).restrict(line, note)
      else line.mark('unsupported', note)
    } else {
      line.mark(effect, note)
      if (effect !== 'converted') continue
      const section = sectionOf(line, scope)
      if (!plugins.take(line, section)) section.add(line)
    }
  }
  if (listeners.length === 0 || byDefault.get('port') || byDefault.get('bind_address')) listeners.unshift(byDefault)
  plugins.apply(global, listeners, awaitsImport)
  if (listeners[0] !== byDefault) byDefault.leaveOut('it applies to no listener: move it below a listener line', false)
  return { global, listeners, bridges }
}

function markNeutral(line: ConfLine): void {
  if (line.option === 'ciphers_tls1.3' && line.value.includes('CCM'))
    line.mark('unsupported', 'clients that support only CCM cipher suites are rejected')
  else line.mark('ignored', 'this value needs no setting', true)
}

function isPerListener(lines: readonly ConfLine[]): boolean {
  let perListener = false
  let security: ConfLine | undefined
  for (const line of lines) {
    if (confOptions.get(line.option)?.scope === 'security') security ??= line
    if (line.option !== 'per_listener_settings') continue
    if (security && line.flag() !== perListener)
      throw line.mistake(`must come before ${security.option} at ${security.place}`)
    perListener = line.flag()
  }
  return perListener
}
