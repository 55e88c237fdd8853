import { readFile, stat } from 'node:fs/promises'
import type { Clock } from '../../host.ts'
import { decodeText } from '../files/read-file.ts'
import { type KeyPair, type PemFile, TlsContexts, type TlsSettings } from './contexts.ts'

const periodMs = 2000

interface RenewalEvents {
  renewed(contexts: TlsContexts): void
  /** Called once for each state of the files. */
  failed(why: string): void
}

/**
 * Watches the files of TLS settings until they have new content that can be used. It polls by name, because `fs.watch` misses
 * the replacement of a symbolic link, which certbot and Kubernetes use, and changes on network file systems.
 *
 * @returns stops it; no event follows
 */
export function watchRenewal(settings: TlsSettings, clock: Clock, events: RenewalEvents): () => void {
  const files = filesOf(settings)
  let previous: string | undefined
  let checked: string | undefined
  let reported: string | undefined
  let isBusy = false
  let isStopped = false

  const check = async (): Promise<void> => {
    const versions = await Promise.all(files.map(versionOf))
    const version = versions.join()
    // Waits for a period without changes, because a chain or a list of authorities is also valid when half of it is written.
    const isSettled = version === previous
    previous = version
    if (!isSettled || version === checked) return
    try {
      const texts = await Promise.all(
        files.map((file, at) => (versions[at] ? textOf(file) : Promise.resolve(file.pem))),
      )
      if ((await Promise.all(files.map(versionOf))).join() !== version) return
      if (files.every(({ pem }, at) => pem === texts[at])) return void (checked = version)
      const next = mapFiles(settings, (file) => ({ ...file, pem: texts[files.indexOf(file)]! }))
      const contexts = await TlsContexts.open(next, clock.wall())
      if (isStopped) return
      events.renewed(contexts)
      stop()
    } catch (error) {
      // Tried again in each period, as the cause may be temporary, such as a lack of file descriptors.
      if (!isStopped && reported !== version) events.failed((error as Error).message)
      reported = version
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
async function versionOf({ file }: PemFile): Promise<string | undefined> {
  try {
    const stats = await stat(file, { bigint: true })
    return stats.isFile() ? [stats.dev, stats.ino, stats.size, stats.mtimeNs, stats.ctimeNs].join(' ') : undefined
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException
    // Reading the file then fails too, and reports the cause.
    return code === 'ENOENT' ? undefined : code
  }
}

async function textOf({ file }: PemFile): Promise<string> {
  return decodeText(await readFile(file))
}

function filesOf(settings: TlsSettings): readonly PemFile[] {
  const { ca, crl = [], sni = [] } = settings
  return [...[settings, ...sni].flatMap(({ cert, key }) => [cert, key]), ...(ca ? [ca] : []), ...crl]
}

function mapFiles(settings: TlsSettings, map: (file: PemFile) => PemFile): TlsSettings {
  const { ca, crl, sni } = settings
  const pair = <Pair extends KeyPair>(old: Pair): Pair => ({ ...old, cert: map(old.cert), key: map(old.key) })
  return {
    ...pair(settings),
    ...(ca && { ca: map(ca) }),
    ...(crl && { crl: crl.map(map) }),
    ...(sni && { sni: sni.map(pair) }),
  }
}
