import { execFileSync } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { copyFileSync, mkdtempSync, realpathSync, rmSync, symlinkSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { onTestFinished } from 'vitest'
import { Program, temporary } from '../../support/program.ts'
import { nodeLibraries } from './node.ts'
import { debianRoot, outputOf, requirePrograms } from './support.ts'

const image = 'localhost/godwit'
const base = 'localhost/godwit-base'

/** The options of the guide and the Compose files, a memory limit, and no network but the loopback of the container. */
const restrictions = [
  '--network=none',
  '--memory=128m',
  '--memory-swap=128m',
  '--read-only',
  // Unlike Docker and Kubernetes, Podman would mount a writable /tmp, and add the user to /etc/passwd.
  '--read-only-tmpfs=false',
  '--passwd=false',
  '--cap-drop=all',
  '--security-opt=no-new-privileges',
  // The defaults of Podman exceed the hard limits of some machines.
  '--ulimit=nofile=4096',
  '--ulimit=nproc=4096',
]

/** Podman with a temporary folder of its own for images, containers and volumes. */
export class Engine {
  readonly #folder = mkdtempSync(join(tmpdir(), 'godwit-image-'))
  // These choices also work inside another container, without overlay mounts and systemd.
  readonly #options = [
    `--root=${join(this.#folder, 'root')}`,
    `--runroot=${join(this.#folder, 'run')}`,
    `--tmpdir=${join(this.#folder, 'tmp')}`,
    '--runtime=runc',
    '--storage-driver=vfs',
    '--cgroup-manager=cgroupfs',
    '--events-backend=none',
  ]

  /** Builds deploy/Dockerfile without a network. The packages come from the cache that `npm ci` has filled. */
  async build(): Promise<void> {
    requirePrograms('podman', 'runc')
    await this.#importBase()
    const npmCache = (await outputOf('npm', ['config', 'get', 'cache'])).trim()
    // Docker's format keeps the HEALTHCHECK.
    const options = ['--format=docker', '--isolation=chroot', '--layers=false', '--pull=never']
    const inputs = [`--build-arg=BASE=${base}`, `--volume=${npmCache}:/root/.npm`, '--file=deploy/Dockerfile']
    // With chroot, Podman makes no network namespace itself.
    await outputOf('unshare', [
      '--net',
      'podman',
      ...this.#options,
      'build',
      ...options,
      ...inputs,
      `--tag=${image}`,
      '.',
    ])
  }

  /** Starts a container, and resolves when the health check of the image passes. */
  async start(options: readonly string[], command: readonly string[] = []): Promise<Container> {
    const container = await this.launch(options, command)
    while (!(await container.isHealthy()))
      if ((await container.inspect('.State.Running')) !== 'true')
        throw new Error(`the container has ended:\n${await container.log()}`)
    return container
  }

  /** Starts a container, which is removed when the test ends. */
  async launch(options: readonly string[], command: readonly string[] = []): Promise<Container> {
    const id = `godwit-${randomUUID()}`
    onTestFinished(() => this.#podmanSync('rm', '--force', '--time=0', '--volumes', '--ignore', id))
    await this.podman('run', '--detach', `--name=${id}`, ...restrictions, ...options, image, ...command)
    return new Container(this, id)
  }

  /** Runs a command of godwit in a container of its own. */
  run(options: readonly string[], command: readonly string[]): Program {
    return this.program(['run', '--rm', '--timeout=120', ...restrictions, ...options, image, ...command])
  }

  program(args: readonly string[], input = ''): Program {
    return new Program('podman', [...this.#options, ...args], { input })
  }

  /** @returns stdout. Throws if the command fails. */
  podman(...args: string[]): Promise<string> {
    return outputOf('podman', [...this.#options, ...args])
  }

  remove(): void {
    rmSync(this.#folder, { recursive: true })
  }

  /** A test cannot start a `Program` while it ends. */
  #podmanSync(...args: string[]): void {
    execFileSync('podman', [...this.#options, ...args], { stdio: 'pipe' })
  }

  /** The replacement for node:26-slim: Debian 13 with the Node.js that runs the tests, and the npm of this machine. */
  async #importBase(): Promise<void> {
    const system = await debianRoot({
      suite: 'trixie',
      architecture: 'amd64',
      variant: 'essential',
      packages: nodeLibraries,
    })
    const archive = join(temporary(), 'base.tar')
    await outputOf('tar', ['-cf', archive, '-C', system, '.'])
    const npm = join(realpathSync((await outputOf('sh', ['-c', 'command -v npm'])).trim()), '../..')
    await outputOf('tar', ['-rf', archive, '-C', npm, '--transform=s,^\\.,./opt/npm,S', '.'])
    const programs = temporary()
    copyFileSync(process.execPath, join(programs, 'node'))
    symlinkSync('/opt/npm/bin/npm-cli.js', join(programs, 'npm'))
    await outputOf('tar', ['-rf', archive, '-C', programs, '--transform=s,^,./usr/local/bin/,S', 'node', 'npm'])
    // The entries of the cache are named by the address of the registry.
    const registry = (await outputOf('npm', ['config', 'get', 'registry'])).trim()
    const variables = [
      'PATH=/usr/local/bin:/usr/bin:/usr/sbin',
      'npm_config_offline=true',
      `npm_config_registry=${registry}`,
    ]
    await this.podman('import', ...variables.map((variable) => `--change=ENV ${variable}`), archive, base)
  }
}

export class Container {
  readonly #engine: Engine
  readonly #id: string

  constructor(engine: Engine, id: string) {
    this.#engine = engine
    this.#id = id
  }

  async isHealthy(): Promise<boolean> {
    return (await this.#engine.program(['healthcheck', 'run', this.#id]).code) === 0
  }

  /** @returns the exit code, which is 137 if the broker had to be killed */
  async stop(): Promise<number> {
    await this.#engine.podman('stop', '--time=30', this.#id)
    return Number(await this.inspect('.State.ExitCode'))
  }

  async inspect(field: string): Promise<string> {
    return (await this.#engine.podman('inspect', `--format={{${field}}}`, this.#id)).trim()
  }

  async log(): Promise<string> {
    const { out, err } = await this.#engine.program(['logs', this.#id]).ended()
    return out + err
  }

  /** Runs a command line in the container. Its words are separated by spaces. */
  exec(line: string, input = ''): Program {
    return this.#engine.program(['exec', '--interactive', this.#id, ...line.split(' ')], input)
  }

  /** @returns stdout. Throws if the command fails. */
  async output(line: string, input = ''): Promise<string> {
    const { code, out, err } = await this.exec(line, input).ended()
    if (code !== 0) throw new Error(`${line} ended with ${code}:\n${out}${err}`)
    return out
  }
}
