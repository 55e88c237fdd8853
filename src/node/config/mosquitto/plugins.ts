import { GoAuth, isGoAuth, sqlPasswordFile } from './go-auth.ts'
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
      if (this.#all.length === 0) throw line.mistake('must come after a plugin line')
      this.#all.at(-1)!.options.push(line)
    } else return false
    return true
  }

  /**
   * @param awaitsImport the configuration is written to a file, into which Dynamic Security can be imported, and which must not have
   * the password of a database
   * @throws ConfigError
   */
  apply(global: Section, listeners: readonly Section[], awaitsImport: boolean): void {
    for (const plugin of this.#all) {
      const { line, options, uses } = plugin
      const name = /mosquitto_(\w+)\.(so|dll|dylib)$/.exec(line.value)?.[1] ?? ''
      const file = /^(password|acl)_file$/.test(name) && options.find(({ option }) => option.endsWith(`_opt_${name}`))
      for (const option of options) if (option !== file) option.mark('ignored', 'its plugin is not loaded', true)
      if (file) {
        for (const used of [line, file, ...uses.map(([, use]) => use)]) used.mark('converted', `auth.mosquitto.${name}`)
        for (const [section] of uses) section.add(file, name)
      } else if (name === 'dynamic_security') this.#dynamicSecurity(plugin, global, listeners, awaitsImport)
      else if (isGoAuth(line, options)) this.#goAuth(plugin, awaitsImport)
      else if (name === 'persist_sqlite') {
        line.mark(
          'unsupported',
          'godwit does not import the SQLite file, and needs "persistence true" to store its own data',
        )
        line.obstacle = line.note
        global.add(line, name)
      } else if (name === 'sparkplug_aware') {
        for (const used of [line, ...uses.map(([, use]) => use)]) used.mark('converted', 'formats')
        if (uses.length > 0) global.add(line, name)
      } else {
        line.mark('unsupported', 'godwit does not load plugins', true)
        for (const [section, use] of uses)
          section.restrict(use, 'godwit does not load plugins; use password_file and acl_file')
      }
    }
  }

  /** @throws ConfigError */
  #goAuth({ line, options, uses }: Plugin, isWritten: boolean): void {
    for (const used of [line, ...uses.map(([, use]) => use)]) used.mark('converted', 'auth.sql')
    const goAuth = new GoAuth(line, options, isWritten ? sqlPasswordFile : undefined)
    for (const [section, use] of uses) {
      if (goAuth.obstacle) section.restrict(...goAuth.obstacle)
      else if (section.goAuth) section.restrict(use, 'a listener can use mosquitto-go-auth only once')
      else {
        section.goAuth = goAuth
        section.add(use, 'go_auth')
      }
    }
  }

  /** Its rules become `permissions`, which apply to all listeners and would add to the rights of an acl_file. */
  #dynamicSecurity(
    { line, options, uses }: Plugin,
    global: Section,
    listeners: readonly Section[],
    awaitsImport: boolean,
  ): void {
    const file = options.findLast(({ option }) => option.endsWith('_opt_config_file'))
    const command = `godwit defs import ${file?.value ?? 'dynamic-security.json'} -c godwit.yaml`
    const users = new Set(uses.map(([section]) => section))
    const hasFiles = [global, ...listeners].some((section) => section.get('password_file') ?? section.get('acl_file'))
    const hasOthers = this.#all.some(
      (other) =>
        other.line !== line &&
        (/dynamic_security|_file\./.test(other.line.value) || isGoAuth(other.line, other.options)),
    )
    const isAlone = !hasFiles && !hasOthers && (users.has(global) || listeners.every((section) => users.has(section)))
    if (awaitsImport && isAlone) {
      for (const used of [line, ...(file ? [file] : []), ...uses.map(([, use]) => use)])
        used.mark('converted', 'auth.users and permissions')
      line.mark('converted', `no client has access until you import its users and rules: ${command}`)
      return global.add(line, 'dynamic_security')
    }
    const first = isAlone ? '' : 'make it the only source of users and ACL rules for all listeners, then '
    const steps = `${first}godwit config convert MOSQUITTO_CONF -o godwit.yaml, then ${command}`
    line.mark('unsupported', 'godwit does not load plugins', true)
    for (const [section, use] of uses)
      section.restrict(
        use,
        `godwit does not load plugins; use password_file and acl_file, or import its clients and roles: ${steps}`,
      )
  }
}
