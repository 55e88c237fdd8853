import { limitKeys } from './limits.ts'
import type { ConfLine } from './lines.ts'
import { drop, restrictions, type OptionScope } from './options.ts'

const listenerOptions = [
  'protocol',
  'socket_domain',
  'certfile',
  'keyfile',
  'cafile',
  'crlfile',
  'require_certificate',
  'use_identity_as_username',
]
const securityOptions = ['allow_anonymous', 'password_file', 'acl_file']

/** The options of one listener, or the global ones. */
export class Section {
  readonly lines = new Map<string, ConfLine>()
  /** The first option that restricts access and cannot be converted. */
  restriction: ConfLine | undefined = undefined

  /** @throws ConfigError */
  set(line: ConfLine): void {
    const earlier = this.lines.get(line.option)
    if (earlier && line.option.endsWith('file')) throw line.mistake(`is already set at ${earlier.place}`)
    earlier?.mark('ignored', `replaced by ${line.place}`)
    line.mark('unsupported', 'it applies to no converted listener')
    this.lines.set(line.option, line)
  }
}

export interface Sections {
  readonly global: Section
  readonly listeners: readonly Section[]
}

/** Assigns each option to the listeners that it applies to. @throws ConfigError */
export function sectionsOf(lines: readonly ConfLine[]): Sections {
  const perListener = isPerListener(lines)
  const global = new Section()
  const byDefault = new Section()
  const listeners: Section[] = []
  /** The current listener of each file. A file begins with the default listener. */
  const current = new Map<string, Section>()
  let latest = byDefault
  for (const line of lines) {
    const { option, source } = line
    if (option === 'include_dir' || option === 'per_listener_settings' || drop(line)) continue
    if (option === 'port' || option === 'bind_address') {
      byDefault.set(line)
      latest = current.get(source) ?? byDefault
      continue
    }
    if (option === 'listener') {
      listeners.push((latest = new Section()))
      current.set(source, latest)
    }
    const [scope, restricts] = kindOf(option)
    const isGlobal = scope === 'global' || (scope === 'security' && !perListener)
    // Mosquitto 2.0.11 applies such an option to neither listener, which is rarely what its author meant.
    if (!isGlobal && (current.get(source) ?? byDefault) !== latest)
      throw line.mistake('follows a listener of another file: move it directly below its own listener')
    const section = isGlobal ? global : latest
    if (restricts === undefined) section.set(line)
    else {
      line.mark('unsupported', restricts)
      section.restriction ??= line
    }
  }
  const hasDefault = listeners.length === 0 || byDefault.lines.has('port') || byDefault.lines.has('bind_address')
  return { global, listeners: hasDefault ? [byDefault, ...listeners] : listeners }
}

/** `note` is set for a restriction that cannot be converted. */
function kindOf(option: string): readonly [OptionScope, note?: string] {
  if (option === 'listener' || listenerOptions.includes(option)) return ['listener']
  if (securityOptions.includes(option)) return ['security']
  if (option === 'persistence' || limitKeys.has(option)) return ['global']
  return restrictions.get(option) ?? ['global', 'unknown option, which may restrict access']
}

function isPerListener(lines: readonly ConfLine[]): boolean {
  let perListener = false
  let security: ConfLine | undefined
  for (const line of lines) {
    if (kindOf(line.option)[0] === 'security') security ??= line
    if (line.option !== 'per_listener_settings') continue
    if (security && line.flag() !== perListener)
      throw line.mistake(`must come before ${security.option} at ${security.place}`)
    perListener = line.flag()
    line.mark('converted', 'listeners share one password_file and one acl_file')
  }
  return perListener
}
