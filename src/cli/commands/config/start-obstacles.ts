// What would stop `godwit start` on this machine, although the configuration itself is valid. Nothing here changes the disk, and
// nothing depends on the ports or the lock, which a running broker holds. test/cli/config/check-start.test.ts compares the two.

import { accessSync, closeSync, constants, existsSync, lstatSync, openSync } from 'node:fs'
import { delimiter, dirname, join, resolve } from 'node:path'
import type { Config } from '../../../node/config/config.ts'
import { faultText } from '../../../node/config/files.ts'
import { firstUserVariables } from '../../../node/config/first-user.ts'
import { isInFile } from '../../../node/stored-users.ts'
import { importObstacle } from '../../../node/mosquitto-db/skipped.ts'
import { readToken, tokenFileOf } from '../../../base/platform/files/admin-files.ts'
import { identityOf } from '../../../base/platform/files/data-folder.ts'
import { ifPresent, isMissing, namesIn } from '../../../base/platform/files/file-system.ts'
import { FolderLock } from '../../../base/platform/files/folder-lock.ts'
import { otherReplicaError, readHandedOver } from '../../../base/platform/files/handed-over.ts'
import { ImportFolder } from '../../../base/platform/files/import-files.ts'
import {
  checkAppendable,
  checkCreatableDirectory,
  checkWritableDirectory,
  isWriteDenied,
} from '../../../base/platform/files/write-access.ts'
import { ClusterDirectory } from '../../../base/platform/identity/cluster-directory.ts'
import { checkNodeIdentity } from '../../../base/platform/identity/node-identity.ts'
import { addressesOverlap, boundAddressOf, isPortDenied } from '../../../base/platform/net/local-addresses.ts'
import { idsOfUser } from '../../../base/platform/process/system-user.ts'
import { attempt } from '../../../base/util/attempt.ts'
import { type HostPort, hostPortText } from '../../../base/util/host-port.ts'
import type { Io } from '../../support/io.ts'
import { type BrokerUser, isDenialCertain, serviceDirectories } from './broker-user.ts'

type Key = readonly PropertyKey[]

export interface Obstacle {
  /** The setting that causes it. */
  readonly key: Key
  readonly message: string
  /** False: it depends on something that the check cannot see, such as the settings of a systemd unit. */
  readonly isCertain: boolean
}

/** The obstacles of the audit log, which `godwit doctor` and `config convert` report too. */
export function auditObstacles(config: Config, user: BrokerUser): Obstacle[] {
  const { audit, store } = config
  if (audit === undefined) return []
  return writeObstacles(config, user, ['audit', 'file'], audit.file, 'write the audit log', () => {
    try {
      checkAppendable(audit.file)
    } catch (error) {
      // The start falls back to the data directory.
      if (!store || audit.inData === undefined || !isWriteDenied(error)) throw error
    }
  })
}

export async function startObstacles(config: Config, user: BrokerUser, env: Io['env']): Promise<Obstacle[]> {
  return [
    ...userObstacles(config, user),
    ...logObstacles(config, user, env),
    ...dataObstacles(config, user),
    ...firstStartObstacles(config, user),
    ...tokenObstacles(config, user),
    ...socketObstacles(config, user),
    ...(await portObstacles(config, user, env)),
  ]
}

function userObstacles({ user: name, data }: Config, user: BrokerUser): Obstacle[] {
  if (user.kind === 'other') {
    const message = `${data} belongs to user ${user.name}, so the broker's file access was not checked; run the check as that user or as root`
    return [{ key: ['data'], message, isCertain: false }]
  }
  if (name === undefined || process.geteuid?.() !== 0 || attempt(() => idsOfUser(name))) return []
  return [certain(['user'], `cannot run as user ${name}: this system has no such user, or does not allow the change`)]
}

function logObstacles(config: Config, user: BrokerUser, env: Io['env']): Obstacle[] {
  return (config.logTo ?? []).flatMap((to, at) => {
    const key = ['logTo', at]
    if (typeof to !== 'string') return writeObstacles(config, user, key, to.file, 'write the log', checkAppendable)
    if (to !== 'syslog') return []
    const directories = (env['PATH'] ?? '/usr/bin:/bin').split(delimiter)
    const isFound = directories.some((one) => attempt(() => (accessSync(join(one, 'logger'), constants.X_OK), true)))
    return isFound ? [] : [certain(key, 'syslog requires the logger command from util-linux')]
  })
}

function dataObstacles(config: Config, user: BrokerUser): Obstacle[] {
  const { cluster, replica, store } = config
  const data = store && resolve(config.data)
  if (user.kind === 'other') return []
  if (data !== undefined) {
    // systemd creates its state directory, even where the user could not.
    const check =
      serviceDirectories.includes(data) && existsSync(serviceUnit) ? checkWritableDirectory : checkCreatableDirectory
    const denied = writeObstacles(config, user, ['data'], data, 'use the data directory', (path) => {
      check(path)
      for (const name of ['lock', 'log', 'index']) ifPresent(() => checkWritableDirectory(join(path, name)))
      // A broker that root has started leaves files that the usual user cannot open.
      for (const name of ['log', 'index'])
        for (const file of namesIn(join(path, name))) ifPresent(() => closeSync(openSync(join(path, name, file), 'r')))
    })
    if (denied.length > 0) return denied
  }
  const format = obstaclesOf(['data'], () => {
    if (data === undefined) return
    identityOf(data)
    new ImportFolder(data).checkFinished(config.mosquittoDb !== undefined)
    if (cluster && !replica && readHandedOver(data)) throw otherReplicaError(data)
  })
  if (cluster === undefined) return format
  const directory = attempt(() =>
    cluster.directory === undefined ? undefined : new ClusterDirectory(cluster.directory),
  )
  // An unusable cluster directory is reported with the other named files.
  if (cluster.directory !== undefined && directory === undefined) return format
  return [...format, ...obstaclesOf(['cluster'], () => checkNodeIdentity({ ...cluster, directory, data }))]
}

const serviceUnit = '/lib/systemd/system/godwit.service'

/** What only a start without a store does. */
function firstStartObstacles(config: Config, user: BrokerUser): Obstacle[] {
  const { data, store, mosquittoDb, firstUser, auth, cluster, replica } = config
  if (user.kind === 'other' || (store && attempt(() => new ImportFolder(data).hasStore) !== false)) return []
  const obstacles: Obstacle[] = []
  if (store && mosquittoDb !== undefined && existsSync(mosquittoDb)) {
    const denial = errorOf(() => user.run(() => closeSync(openSync(mosquittoDb, 'r'))))
    const why = importObstacle(config) ?? (denial && faultText(denial))
    const isCertain = denial === undefined || isDenialCertain(user, mosquittoDb, 'read')
    if (why !== undefined)
      obstacles.push({ key: ['mosquittoDb'], message: `${mosquittoDb} cannot be imported: ${why}`, isCertain })
  }
  // Another node or the replica may have the user already.
  if (firstUser && firstUser.password === undefined && !cluster && !replica && !isInFile(auth, firstUser.name)) {
    const { name, password, passwordFile } = firstUserVariables
    obstacles.push(certain([name], `a new user needs ${passwordFile} or ${password}`))
  }
  return obstacles
}

function tokenObstacles(config: Config, user: BrokerUser): Obstacle[] {
  const { admin, data } = config
  if (admin === undefined || user.kind === 'other') return []
  const named = (admin.tokens ?? []).map(({ file }, at) => [['admin', 'tokens', at, 'file'], file] as const)
  const all = admin.tokenFile === undefined ? named : [[['admin', 'tokenFile'], admin.tokenFile] as const, ...named]
  const advice = `. Specify a file in a writable directory, such as ${resolve(data)}, or create the token yourself`
  const missing = all
    .filter(([, file]) => !existsSync(file))
    .flatMap(([key, file]) =>
      writeObstacles(config, user, key, file, 'create the token', () => checkWritableDirectory(dirname(file))),
    )
    .map((obstacle) => ({ ...obstacle, message: obstacle.message + advice }))
  const usual = tokenFileOf(data)
  if (admin.tokenFile !== undefined || !existsSync(usual)) return missing
  return [...missing, ...obstaclesOf(['data'], () => user.run(() => readToken(usual)))]
}

function socketObstacles(config: Config, user: BrokerUser): Obstacle[] {
  return config.listeners.flatMap(({ transport, path }, at) => {
    if (transport !== 'unix') return []
    return writeObstacles(config, user, ['listeners', at, 'url'], path, 'create the socket', () => {
      checkWritableDirectory(dirname(path))
      if (lstatSync(path, { throwIfNoEntry: false })?.isSocket() === false)
        throw new Error('the path exists and is not a socket')
    })
  })
}

const bindFaults = new Map([
  ['EADDRNOTAVAIL', 'this machine has no such address'],
  ['EAFNOSUPPORT', 'this machine has no such address'],
  ['ENOTFOUND', 'no such host'],
])

async function portObstacles(config: Config, user: BrokerUser, env: Io['env']): Promise<Obstacle[]> {
  const { listeners, cluster, admin } = config
  const ports: (readonly [Key, HostPort])[] = [
    ...listeners.flatMap((one, at) => (one.transport === 'unix' ? [] : [[['listeners', at, 'url'], one] as const])),
    ...(cluster ? [[['cluster', 'listen'], cluster.listen] as const] : []),
    // Otherwise the admin listener takes any free port.
    ...(admin?.chosen ? [[['admin', 'listen'], admin] as const] : []),
  ]
  const obstacles: Obstacle[] = []
  const taken: HostPort[] = []
  for (const [key, { host, port }] of ports) {
    const add = (why: string, isCertain: boolean): void =>
      void obstacles.push({ key, message: `cannot listen on ${hostPortText({ host, port })}: ${why}`, isCertain })
    try {
      const address = await boundAddressOf(host)
      const other = taken.find((one) => port !== 0 && one.port === port && addressesOverlap(one.host, address))
      if (other) add(`this configuration also listens on ${hostPortText(other)}`, true)
      taken.push({ host: address, port })
    } catch (error) {
      const known = bindFaults.get((error as NodeJS.ErrnoException).code ?? '')
      add(known ?? (error as Error).message, known !== undefined)
    }
    if (user.kind !== 'other' && user.run(() => isPortDenied(port)))
      add('a privileged port needs the capability CAP_NET_BIND_SERVICE', await knowsCapabilities(config, user, env))
  }
  return obstacles
}

/** A service can have capabilities that a shell of the same user lacks. */
async function knowsCapabilities({ data }: Config, { kind }: BrokerUser, env: Io['env']): Promise<boolean> {
  // systemd sets MAINPID for the reload command, which has the capabilities of the service.
  if (kind === 'named' || env['MAINPID'] !== undefined) return true
  if (kind !== 'self' || serviceDirectories.includes(resolve(data))) return false
  return FolderLock.assertFree(join(data, 'lock')).then(
    () => true,
    () => false,
  )
}

/** Runs `check` as the broker's user. @param action completes "cannot … PATH" */
function writeObstacles(
  { data, store }: Config,
  user: BrokerUser,
  key: Key,
  path: string,
  action: string,
  check: (path: string) => void,
): Obstacle[] {
  const error = user.kind === 'other' ? undefined : errorOf(() => user.run(() => check(path)))
  if (error === undefined) return []
  const failure = `cannot ${action} ${path}`
  if (!isMissing(error)) {
    const isDenied = error.code === 'EACCES'
    const message = `${isDenied && user.name ? `user ${user.name} ` : ''}${failure}: ${faultText(error)}`
    return [{ key, message, isCertain: !isDenied || isDenialCertain(user, error.path ?? path, 'write') }]
  }
  const directory = resolve(key[0] === 'data' ? path : dirname(path))
  if (serviceDirectories.includes(directory) && existsSync(serviceUnit))
    return [{ key, message: `${directory} does not exist; only the systemd service creates it`, isCertain: false }]
  // The start creates the data directory before all files except the log.
  if (store && directory === resolve(data) && key[0] !== 'logTo') return []
  return [certain(key, `${failure}: its directory does not exist`)]
}

function obstaclesOf(key: Key, check: () => unknown): Obstacle[] {
  const error = errorOf(check)
  return error ? [certain(key, error.message)] : []
}

function errorOf(action: () => unknown): NodeJS.ErrnoException | undefined {
  try {
    action()
    return undefined
  } catch (error) {
    return error as NodeJS.ErrnoException
  }
}

function certain(key: Key, message: string): Obstacle {
  return { key, message, isCertain: true }
}
