import { type BigIntStats, statSync } from 'node:fs'
import { readFile, stat } from 'node:fs/promises'
import type { Clock } from '../../host.ts'
import { decodeText } from '../files/read-file.ts'
import { type KeyPair, type PemFile, TlsContexts, TlsFileError, type TlsSettings } from './contexts.ts'
import { keyPairsOf } from './key-pairs.ts'

const periodMs = 2000
/** Failed checks in a row before `stuck`, so that a certificate and its key may be written some seconds apart. */
const maxFailures = 3

interface RenewalEvents {
  renewed(contexts: TlsContexts): void
  /** Called once for each state of the files. */
  failed(why: string): void
  /** The files have changed, and have stayed unusable. */
  stuck(why: string): void
  /** The files have changed, and have the content in use again. */
  restored(): void
}

/**
 * Watches the files of TLS settings until they have new content that can be used. It polls by name, because `fs.watch` misses
 * the replacement of a symbolic link, which certbot and Kubernetes use, and changes on network file systems.
 *
 * @returns stops it; no event follows
 */
export function watchRenewal(settings: TlsSettings, clock: Clock, events: RenewalEvents): () => void {
  const files = filesOf(settings)
  const first = files.map(versionAtStart)
  let failures = 0
  let previous: string | undefined
  let checked: string | undefined
  let reported: string | undefined
  let isBusy = false
  let isStopped = false

  const check = async (): Promise<void> => {
    const versions = await Promise.all(files.map(versionOf))
    const version = versions.join()
    const hasChanged = version !== first.join()
    // Waits for a period without changes, because a chain or a list of authorities is also valid when half of it is written.
    const isSettled = version === previous
    previous = version
    if (!isSettled || version === checked) return
    try {
      const texts = await Promise.all(
        files.map((file, at) => (versions[at] ? textOf(file) : Promise.resolve(file.pem))),
      )
      if ((await Promise.all(files.map(versionOf))).join() !== version) return
      if (files.every(({ pem }, at) => pem === texts[at])) {
        const gone = files.find((_, at) => first[at] && !versions[at])
        if (gone) throw new TlsFileError(`${gone.file} is no longer a file, or is a broken link`)
        if (!isStopped && (hasChanged || reported !== undefined)) events.restored()
        checked = version
        reported = undefined
        failures = 0
        return
      }
      const next = mapFiles(settings, (file) => ({ ...file, pem: texts[files.indexOf(file)]! }))
      const contexts = await TlsContexts.open(next, clock.wall())
      if (isStopped) return
      events.renewed(contexts)
      stop()
    } catch (error) {
      // Tried again in each period, as the cause may be temporary, such as a lack of file descriptors.
      if (isStopped) return
      const { message } = error as Error
      if (reported !== version) events.failed(message)
      checked = undefined
      reported = version
      // A broker that has given up the rights of root may be unable to read files that nobody has changed.
      if ((hasChanged || error instanceof TlsFileError) && ++failures >= maxFailures) events.stuck(message)
    }
  }

  const stopTimer = clock.every(periodMs, () => {
    if (isBusy) return
    isBusy = true
    void check().finally(() => (isBusy = false))
  })
  const stop = (): void => {
    isStopped = true
    stopTimer()
  }
  return stop
}

/** Changes with each write, and with the target of a link. Undefined for a missing file, and for a pipe, which can be read only once. */
function versionOf({ file }: PemFile): Promise<string | undefined> {
  return stat(file, { bigint: true }).then(versionFromStats, versionFromError)
}

/** Synchronous, because a file that is removed in the meantime would count as one that has never existed. */
function versionAtStart({ file }: PemFile): string | undefined {
  try {
    return versionFromStats(statSync(file, { bigint: true }))
  } catch (error) {
    return versionFromError(error)
  }
}

function versionFromStats(stats: BigIntStats): string | undefined {
  return stats.isFile() ? [stats.dev, stats.ino, stats.size, stats.mtimeNs, stats.ctimeNs].join(' ') : undefined
}

function versionFromError(error: unknown): string | undefined {
  const { code } = error as NodeJS.ErrnoException
  // Reading the file then fails too, and reports the cause.
  return code === 'ENOENT' ? undefined : code
}

async function textOf({ file }: PemFile): Promise<string> {
  return decodeText(await readFile(file))
}

function filesOf(settings: TlsSettings): readonly PemFile[] {
  const { ca, crl = [] } = settings
  return [...keyPairsOf(settings).flatMap(({ cert, key }) => [cert, key]), ...(ca ? [ca] : []), ...crl]
}

function mapFiles(settings: TlsSettings, map: (file: PemFile) => PemFile): TlsSettings {
  const { cert, key, ca, crl, sni } = settings
  const pair = <Pair extends KeyPair>(old: Pair): Pair => ({ ...old, cert: map(old.cert), key: map(old.key) })
  return {
    ...settings,
    ...(cert && key && pair({ cert, key })),
    ...(ca && { ca: map(ca) }),
    ...(crl && { crl: crl.map(map) }),
    ...(sni && { sni: sni.map(pair) }),
  }
}
