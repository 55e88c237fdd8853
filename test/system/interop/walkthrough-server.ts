import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect } from 'vitest'
import { main, Program, readListeners, root, run } from '../../support/program.ts'
import { psql, ServiceGuide } from '../../support/service-guide.ts'

const config = 'etc/godwit/godwit.yaml'

/** The code blocks of a text, as pairs of language and code. */
export function blocksOf(text: string): [string, string][] {
  return [...text.matchAll(/```(\w+)\n([^]*?)\n```/g)].map(([, language, code]) => [language!, code!])
}

/**
 * The server of the walkthrough. Its folder is the working directory, and holds `etc/godwit` and `var/lib/godwit` as the Debian
 * package lays them out. Processes replace the services. deploy/debian.test.ts builds and installs the real package.
 */
export class WalkthroughServer extends ServiceGuide {
  nginx: Program | undefined
  #service: Program | undefined
  #isInstalled = false
  readonly #database: string
  readonly #addresses: (text: string) => string

  /** @param addresses replaces the addresses of the pages with those of the test */
  constructor(database: string, addresses: (text: string) => string) {
    super('docs/guides/fleet-setup.md', addresses)
    this.#database = database
    this.#addresses = addresses
  }

  /** Runs the commands of a text and saves its files, in the order in which it prints them. */
  async work(text: string): Promise<void> {
    const blocks = blocksOf(this.#addresses(text))
    expect(blocks.map(([language]) => language)).toContain('sh')
    for (const [language, code] of blocks) {
      if (language === 'sh') for (const line of code.split(/(?<!\\)\n+/)) await this.type(line)
      else if (language === 'yaml') await this.#configure(code)
      else if (language === 'sql') await psql(this.#database, code)
      else if (language === 'nginx') this.#configureNginx(await this.onFreePorts(code))
    }
  }

  override async type(line: string): Promise<void> {
    const command = line.replace(/^sudo | -g godwit/g, '').replace(/\/(?=etc\/godwit|var\/(lib|backups)\/godwit)/g, '')
    switch (command) {
      case 'npm ci && bash deploy/debian/build.sh':
        return
      case 'apt install ./godwit_*.deb':
        if (!this.#isInstalled) await this.#install()
        return this.#restart()
      case 'systemctl start godwit':
      case 'systemctl restart godwit':
        return this.#restart()
      case 'systemctl stop godwit':
        return this.#stop()
      case 'systemctl reload godwit':
        this.#service!.signal('SIGHUP')
        return void (await this.#service!.err.until('the configuration was reloaded'))
      case 'systemctl reload nginx':
        this.nginx = new Program('/usr/sbin/nginx', ['-p', this.folder, '-c', 'nginx.conf', '-e', 'stderr'])
        return
      default:
        return super.type(command.replace(/^node dist\/main\.js /, 'godwit '))
    }
  }

  /** Creates the files as deploy/debian/build.sh and postinst do. */
  async #install(): Promise<void> {
    mkdirSync(join(this.folder, 'var/lib/godwit'), { recursive: true, mode: 0o700 })
    expect(await run(process.execPath, [main, 'init', 'etc/godwit'], { cwd: this.folder })).toMatchObject({ code: 0 })
    const initial = readFileSync(join(this.folder, config), 'utf8').replace(/^data: .*/m, 'data: /var/lib/godwit')
    await this.#configure(`# /${config}\n${initial}`)
    this.#isInstalled = true
  }

  async #configure(block: string): Promise<void> {
    const file = join(this.folder, config)
    const text = await this.onFreePorts(block.replaceAll('/var/lib/', '../../var/lib/'))
    expect(block.split('\n')[0]).toBe(`# /${config}`)
    writeFileSync(file, `${text}\n`)
  }

  #configureNginx(server: string): void {
    const temporaries = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map((name) => `${name}_temp_path .;`)
    const http = `access_log off; ${temporaries.join(' ')} ${server.replaceAll(' /etc/', ' etc/')}`
    this.save('nginx.conf', `daemon off; master_process off; pid nginx.pid; events {} http { ${http} }`)
  }

  async #restart(): Promise<void> {
    await this.#stop()
    const unit = readFileSync(join(root, 'deploy/systemd/godwit.service'), 'utf8')
    const args = /^ExecStart=godwit (.*)/m.exec(unit)![1]!.replace(' /etc/', ' etc/').split(' ')
    // The unit does not set GODWIT_DATA, so the file decides.
    this.#service = new Program('env', ['-u', 'GODWIT_DATA', process.execPath, main, ...args], { cwd: this.folder })
    await readListeners(this.#service)
  }

  async #stop(): Promise<void> {
    if (this.#service === undefined) return
    this.#service.signal('SIGTERM')
    expect(await this.#service.code).toBe(0)
    this.#service = undefined
  }
}
