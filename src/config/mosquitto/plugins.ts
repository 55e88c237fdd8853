import type { ConfLine } from './lines.ts'
import type { Section } from './sections.ts'

interface Plugin {
  readonly line: ConfLine
  readonly options: ConfLine[]
  /** The sections that use it, each with the line that says so. */
  readonly uses: [Section, ConfLine][]
}

/** The plugins of a file. Those that Mosquitto 2.1 has for password and ACL files become the options that they replace. */
export class Plugins {
  readonly #all: Plugin[] = []

  /** @returns false if the line is not about plugins @throws ConfigError */
  take(line: ConfLine, section: Section): boolean {
    if (/^(auth_|global_)?plugin$/.test(line.option)) this.#all.push({ line, options: [], uses: [[section, line]] })
    else if (line.option === 'plugin_load') this.#all.push({ line, options: [], uses: [] })
    else if (line.option === 'plugin_use') {
      const named = this.#all.find((plugin) => plugin.line.option === 'plugin_load' && plugin.line.word === line.word)
      if (!named) throw line.mistake('no earlier plugin_load has this name')
      named.uses.push([section, line])
    } else if (/^(auth|plugin)_opt_/.test(line.option)) {
      if (this.#all.length === 0) throw line.mistake('must come after a line with plugin')
      this.#all.at(-1)!.options.push(line)
    } else return false
    return true
  }

  /** @throws ConfigError */
  apply(global: Section): void {
    for (const { line, options, uses } of this.#all) {
      const name = /mosquitto_(\w+)\.(so|dll|dylib)$/.exec(line.value)?.[1] ?? ''
      const file = /^(password|acl)_file$/.test(name) && options.find(({ option }) => option.endsWith(`_opt_${name}`))
      for (const option of options) if (option !== file) option.mark('ignored', 'its plugin is not loaded', true)
      if (file) {
        for (const used of [line, file, ...uses.map(([, use]) => use)]) used.mark('converted', `auth.mosquitto.${name}`)
        for (const [section] of uses) section.add(file, name)
      } else if (name === 'persist_sqlite') {
        line.mark('unsupported', 'godwit stores its data on disk, but does not import the SQLite file')
        global.add(line, name)
      } else if (name === 'sparkplug_aware') line.mark('unsupported', 'godwit loads no plugins')
      else {
        line.mark('unsupported', 'godwit loads no plugins', true)
        for (const [section, use] of uses)
          section.restrict(use, 'godwit loads no plugins; use password_file and acl_file')
      }
    }
  }
}
