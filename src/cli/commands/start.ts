import { hash } from 'node:crypto'
import { resolve } from 'node:path'
import { Command } from 'commander'
import { dropPrivileges } from '../../base/platform/process/system-user.ts'
import { inSlices } from '../../base/util/steps.ts'
import type { Config } from '../../node/config/config.ts'
import type { Flags } from '../../node/config/overrides.ts'
import { problemText } from '../../node/config/problem.ts'
import type { Log } from '../../base/host.ts'
import type { RunningNode } from '../../node/node.ts'
import { skippedImport } from '../../node/mosquitto-db/skipped.ts'
import type { ConfigurationSource } from '../../node/reloads.ts'
import { tuneForClients } from '../../base/platform/process/broker-runtime.ts'
import { lazyModule } from '../../base/platform/process/descriptors.ts'
import { clock } from '../../base/platform/host.ts'
import { availableMemory } from '../../base/platform/process/memory.ts'
import {
  deferMajorCollections,
  fitHeadroomTo,
  growYoungGeneration,
  tuneForStandIn,
  useCompilers,
} from '../../base/platform/process/process.ts'
import { announceNode } from '../../base/platform/process/runtime-directory.ts'
import { notifyServiceManager } from '../../base/platform/process/service-manager.ts'
import { configFlags } from '../support/config-flags.ts'
import { CliError, Exit, type Io, type Signal, warn } from '../support/io.ts'
import { isSameFile, readTextFile, readTextPieces, recordingReaders } from '../support/read-file.ts'
import { startLine, type StartWith } from './start/command-line.ts'
import { startFault } from './start/errors.ts'
import { startScreen } from './start/screen.ts'
import { escapeControls } from '../support/text.ts'
import { rootWarning } from '../../base/platform/files/remedy.ts'

type StartFlags = Flags & { readonly importDamaged?: boolean }

/** `godwit start`: runs a node until a signal ends it. */
export function startCommand(io: Io): Command {
  return configFlags(new Command('start').description('run a broker'))
    .option('--import-damaged', 'if mosquitto.db is damaged, import what can be read')
    .addHelpText('after', startHelp)
    .action((flags: StartFlags) => start(flags, io))
}

const startHelp = `
It uses ./godwit.yaml if that exists, unless you specify another file.

Options override environment variables, and variables override the configuration file. The variables are GODWIT_LISTEN
(separate addresses with commas), GODWIT_DATA, GODWIT_CONFIG, GODWIT_LOG_LEVEL, GODWIT_ALLOW_PUBLIC, GODWIT_DURABILITY,
GODWIT_OVERFLOW, GODWIT_PERMISSIONS, GODWIT_REPLICA, and for keys like limits.packetBytes GODWIT_LIMITS_PACKET_BYTES.

GODWIT_FIRST_USER enables authentication, and adds this user once, with the password from GODWIT_FIRST_PASSWORD_FILE or
GODWIT_FIRST_PASSWORD. A new broker without ACL rules also gets those of godwit init, with full rights for this user.

SIGTERM or SIGINT disconnects the clients and stops the broker; a second signal stops it immediately. SIGHUP reads the
configuration again.`

async function start(flags: StartFlags, io: Io): Promise<void> {
  const startWith: StartWith = (changed) => startLine(io.invocation, { ...flags, ...changed })
  // The start may have read the files before they changed, so a SIGHUP during it causes a reload after it.
  let isReloadDue = false
  const offEarlyReload = io.onSignal('SIGHUP', () => (isReloadDue = true))
  const { node, config, log } = await openNode(flags, io, startWith).finally(offEarlyReload)
  const hasOutputs = (config.outputs?.length ?? 0) > 0
  const stopTuning = io.sharesProcess ? undefined : tuneForClients(hasOutputs, () => node.clients)
  const stopped = untilSignal(io, log)
  const offReload = io.onSignal('SIGHUP', () => void node.configuration!.reloadBySignal())
  if (isReloadDue) void node.configuration!.reloadBySignal()
  const closeHealthSocket = await announceNode(io.env.GODWIT_RUNTIME_DIRECTORY, node, log)
  io.stdout.write(startScreen(node, config, io, startWith))
  await notifyServiceManager(io.env.NOTIFY_SOCKET, 'READY=1', log)

  await Promise.race([stopped.first, node.failed, node.left])
  closeHealthSocket()
  await notifyServiceManager(io.env.NOTIFY_SOCKET, 'STOPPING=1', log)
  const closeFault = await node.drain().catch((error: Error) => error)
  log.info({}, 'stopped')
  // Removed last, because SIGHUP without a handler would end the process during the shutdown.
  offReload()
  stopTuning?.()
  stopped.off()
  await throwIfFailed(node)
  if (closeFault !== undefined) throw new CliError(Exit.failure, `not all data could be saved: ${closeFault.message}`)
}

const loadPart = lazyModule(() => import('../../node/config/part.ts'))

async function openNode(
  { importDamaged, ...flags }: StartFlags,
  io: Io,
  startWith: StartWith,
): Promise<{ node: RunningNode; config: Config; log: Log }> {
  // The broker takes 0.1 s to load, so other commands do not load it.
  // Node opens all imports of a module at once. Three steps keep a start within 128 descriptors.
  const { loadConfig, readConfig } = await import('../../node/config/config.ts')
  await import('../../broker/broker.ts')
  const [settings, { createLog, createLogLevels }, { openLog }, { loadAdminRoutes, startNode }] = await Promise.all([
    import('../../node/config/settings.ts'),
    import('../support/logger.ts'),
    import('./start/log-destinations.ts'),
    import('../../node/node.ts'),
  ])
  useCompilers(true)
  const memory = availableMemory()
  const { env, containsStore } = io
  const sources = { flags, env, readFile: readTextFile, readPieces: readTextPieces, containsStore, memory }
  const config = loadConfig(sources)
  // Before the start, which may fail, and not in the log, which may be a file.
  for (const line of notesOf(config)) io.stdout.write(`${escapeControls(line)}\n`)
  const skipped = config.logTo && skippedImport(config)
  if (skipped) warn(io, `${skipped.message}; ${skipped.advice}`)
  if (config.dataWarning) warn(io, config.dataWarning)
  // The other user may not be allowed to read the program's files.
  if (config.user !== undefined) await loadAdminRoutes()
  continueAs(config.user)
  const asRoot = config.store && rootWarning(config.data)
  if (asRoot) warn(io, asRoot)
  const destinations = await openLog(config.logTo ?? ['stderr'], io)
  const log = createLog(config.logLevel, destinations)
  const logLevels = createLogLevels(log, config.logLevel)
  const configuration: ConfigurationSource = {
    async read(running) {
      // Also when the new configuration turns out to be invalid.
      destinations.reopen()
      const { readers, paths } = recordingReaders()
      const next = await inSlices(readConfig({ ...sources, ...readers, running }), clock)
      const files = [...paths, ...(next.file?.converted?.included ?? [])].map((path) => resolve(path))
      return { config: next, files: [...new Set(files)] }
    },
    readChange: async (change, running) => {
      const { readChange } = await loadPart()
      const digest = (text: string): string => hash('sha256', text)
      return inSlices(readChange(change, { ...sources, running, isSameFile, digest }), clock)
    },
    settings: (loaded, withLines) => settings.settingsWithSecrets(loaded, sources, withLines),
    restartKeys: (before, after) => settings.restartKeysOf(before, after, sources),
    applied: (next) => {
      logLevels.configure(next.logLevel)
      const known = new Set(notesOf(config))
      const notes = notesOf(next).filter((line) => !known.has(line))
      if (notes.length > 0) log.warn({ notes }, 'some Mosquitto options are not applied')
    },
  }
  const shrinkYoungGeneration = io.sharesProcess
    ? () => Promise.resolve()
    : growYoungGeneration(config.memory?.limitBytes)
  const resumeCollections = io.sharesProcess ? undefined : deferMajorCollections(config.memory?.limitBytes)
  const restored = (): Promise<void> => {
    resumeCollections?.()
    // The rest of the start runs once, unless other nodes send their state.
    if (!config.cluster) useCompilers(false)
    // V8 applies the headroom at a major collection, and `shrinkYoungGeneration` causes one.
    if (!io.sharesProcess) fitHeadroomTo(config.memory?.limitBytes ?? 0)
    return shrinkYoungGeneration()
  }
  const node = await startNode(config, log, {
    importsDamaged: importDamaged,
    defersAdminRoutes: true,
    restored,
    tuneForStandIn,
    configuration,
    logLevels,
  })
    .catch((error: unknown) => {
      throw startFault(error, config, startWith)
    })
    .finally(() => useCompilers(true, config.memory?.limitBytes))
  return { node, config, log }
}

/** What godwit does not do as a mosquitto.conf says. */
function notesOf({ file }: Config): string[] {
  return file?.converted?.notes?.map(problemText) ?? []
}

/** Called after the shutdown, because the disk may also fail during it. */
async function throwIfFailed(node: RunningNode): Promise<void> {
  const failed = await Promise.race([node.failed, Promise.resolve()])
  if (failed?.name === 'ReplicaError')
    throw new CliError(Exit.failure, `this broker was replaced: ${escapeControls(failed.message)}. ${afterReplacement}`)
  if (failed?.name === 'ClusterIdentityError') throw failed
  if (failed) throw new CliError(Exit.failure, `the disk has failed: ${failed.message}`)
}

const afterReplacement = 'Start it again, unless another broker with the same node name and replica.schema is running'

/** Two SIGINTs within this time are one Ctrl-C: the terminal and npm both send it. */
const repeatedSigintMs = 500

// The first signal stops the broker in order, the second one at once.
function untilSignal(io: Io, log: Log): { readonly first: Promise<void>; off(): void } {
  let firstSignal: { readonly signal: Signal; readonly atMs: number } | undefined
  const { promise: first, resolve: done } = Promise.withResolvers<void>()
  const stop = (signal: Signal): void => {
    const atMs = performance.now()
    if (firstSignal?.signal === 'SIGINT' && signal === 'SIGINT' && atMs - firstSignal.atMs < repeatedSigintMs) return
    if (firstSignal) return io.exit(signal === 'SIGINT' ? Exit.interrupted : Exit.failure)
    firstSignal = { signal, atMs }
    log.info({ signal }, 'disconnecting the clients; a second signal stops the broker immediately')
    done()
  }
  const offs = [io.onSignal('SIGINT', () => stop('SIGINT')), io.onSignal('SIGTERM', () => stop('SIGTERM'))]
  return { first, off: () => offs.forEach((off) => off()) }
}

/** Applies the key `user`. Call it before anything is created, so that the files belong to that user. @throws CliError */
function continueAs(user: string | undefined): void {
  if (user === undefined) return
  try {
    dropPrivileges(user)
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException
    const why = code === 'ERR_UNKNOWN_CREDENTIAL' ? 'this system has no such user' : message
    throw new CliError(Exit.config, escapeControls(`cannot run as user ${user}: ${why}`))
  }
}
