import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect } from 'vitest'
import { freePort, main, Program, readListeners, root, temporary } from './program.ts'

const portPattern = /\b(?:188[345]|8083|8883|9092|5672|61613|700[123]|18083)\b/g

/**
 * Follows a guide like a reader with several terminals, in an empty folder and on free ports. It runs each shell line, saves
 * each block that begins with `# godwit.yaml`, and stops the brokers where the text says "Ctrl-C". The comments
 * `# prints "TEXT"` and `# exits with CODE` are checked.
 */
export class OperatorGuide {
  readonly folder = temporary()
  readonly #config = join(this.folder, 'godwit.yaml')
  readonly #env: Record<string, string>
  readonly #ports = new Map<string, string>()
  readonly #brokers: Program[] = []
  readonly #subscribers: [Program, string][] = []

  constructor() {
    const bin = temporary()
    writeFileSync(join(bin, 'godwit'), `#!/bin/sh\nexec "${process.execPath}" "${main}" "$@"\n`, { mode: 0o755 })
    this.#env = { PATH: `${bin}:${process.env['PATH']}`, XDG_CONFIG_HOME: this.folder, no_proxy: '*' }
  }

  async follow(page: string, edit = (text: string): string => text): Promise<void> {
    const text = edit(readFileSync(join(root, page), 'utf8'))
    expect(text).toContain('```sh')
    for (const [step, language, block = ''] of text.matchAll(/```(\w+)\n([^]*?)\n```|Ctrl-C/g)) {
      if (step === 'Ctrl-C') await this.#stopBrokers()
      else if (block.startsWith('# godwit.yaml')) writeFileSync(this.#config, await this.#withFreePorts(`${block}\n`))
      else if (language === 'sh') for (const line of block.split(/(?<!\\)\n+/)) await this.type(line)
    }
    for (const [subscriber, printed] of this.#subscribers) await subscriber.out.until(printed)
  }

  /** Saves the block of the page whose first line is a comment with the name of the file. */
  async saveExample(page: string, file: string): Promise<void> {
    const blocks = [...readFileSync(join(root, page), 'utf8').matchAll(/```\w+\n((?:\/\/|#) (\S+)\n[^]*?)```/g)]
    const text = blocks.find(([, , name]) => name === file)?.[1]
    if (text === undefined) throw new Error(`${page} has no file ${file}`)
    writeFileSync(join(this.folder, file), await this.#withFreePorts(text))
  }

  async type(line: string): Promise<void> {
    const [written = '', comment = ''] = line.split(/ +# /)
    const printed = /^prints "(.*)"/.exec(comment)?.[1] ?? ''
    if (written.startsWith('godwit start')) return this.#start(written)
    const [, exported, value = ''] = /^export (\w+)=(\S+)$/.exec(written) ?? []
    if (exported !== undefined) return void (this.#env[exported] = value)
    const command = /^godwit [ps]ub (?!(.* )?-p )/.test(written) ? `${written} -p 1883` : written
    if (/^godwit sub (?!.* -[CE]\b)/.test(command)) {
      const subscriber = await this.#spawn(`${command} --debug`)
      await subscriber.err.until('received SUBACK')
      this.#subscribers.push([subscriber, printed])
      return
    }
    const [, variable, inner] = /^(\w+)=\$\((.*)\)$/s.exec(command) ?? []
    const { code, out, err } = await (await this.#spawn(inner ?? command)).ended()
    expect(code, `${line}\n${out}${err}`).toBe(Number(/^exits with (\d+)/.exec(comment)?.[1] ?? 0))
    expect(out, line).toContain(printed)
    if (variable !== undefined) this.#env[variable] = out.trim()
  }

  /** Replaces each port of the manual with the free one that the commands of this guide use. */
  onFreePorts(text: string): Promise<string> {
    return this.#withFreePorts(text)
  }

  /** Ends the brokers without a shutdown. */
  async killBrokers(): Promise<void> {
    for (const broker of this.#brokers.splice(0)) await broker.kill()
  }

  async #start(command: string): Promise<void> {
    const url = 'tcp://127.0.0.1:1883'
    const hasConfig = existsSync(this.#config)
    // A flag would change whether the file is used, so the port goes into the file.
    if (hasConfig) {
      const text = readFileSync(this.#config, 'utf8')
      const listeners = text.includes('listeners:') ? '' : `listeners: [{ url: '${url}' }]\n`
      writeFileSync(this.#config, await this.#withFreePorts(text + listeners))
    }
    const broker = await this.#spawn(hasConfig ? command : `${command} --listen ${url}`)
    this.#brokers.push(broker)
    await readListeners(broker)
  }

  async #stopBrokers(): Promise<void> {
    for (const broker of this.#brokers.splice(0)) {
      broker.signal('SIGINT')
      expect(await broker.code).toBe(0)
    }
  }

  async #spawn(command: string): Promise<Program> {
    const script = `unset GODWIT_DATA; exec ${await this.#withFreePorts(command)}`
    return new Program('sh', ['-c', script], { cwd: this.folder, env: this.#env, input: 'a password\n' })
  }

  async #withFreePorts(text: string): Promise<string> {
    for (const port of text.match(portPattern) ?? [])
      if (!this.#ports.has(port)) this.#ports.set(port, String(await freePort()))
    return text.replace(portPattern, (port) => this.#ports.get(port) ?? port)
  }
}
