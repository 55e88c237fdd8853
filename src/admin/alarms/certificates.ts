import { timeText } from '../../base/platform/host.ts'
import { chainRemedy } from '../../base/platform/tls/chains.ts'
import type { Expiry } from '../../base/platform/tls/expiry.ts'
import { type AlarmCause, shortened } from './alarm.ts'

/** The certificates that a node presents or trusts on its ports. */
export interface NodeCertificates {
  readonly listeners: {
    readonly expiries: readonly Expiry[]
    /** Why changed files cannot be loaded. Each text names a file. */
    readonly renewalFaults: readonly string[]
    /** A text for each file in use that has lost its chain. */
    readonly lostChains: readonly string[]
  }
  readonly cluster: readonly Expiry[]
}

const remedies = {
  listener: 'replace the file with a renewed certificate and chain; the broker loads them automatically',
  list:
    'replace the file with a current revocation list, which the broker loads automatically; ' +
    'an expired list locks out all clients with a certificate from that CA',
  cluster:
    'the log says why the node could not renew it; for an expiring CA, run godwit cluster rotate-key, ' +
    'and for an expired node certificate, restart the node with --cluster DIR or a new --join-token',
  renewal:
    "make sure that the files are complete, that the broker's user can read them, and that the key matches the certificate; " +
    'then run godwit config reload',
}

/** Alarms for certificates and revocation lists that expire soon or have expired, and for renewals that cannot be loaded or lack their chain. */
export function* certificateAlarms({ listeners, cluster }: NodeCertificates, wallMs: number): Generator<AlarmCause> {
  const { expiries, renewalFaults, lostChains } = listeners
  if (renewalFaults.length > 0)
    yield {
      alarm: 'certificate',
      reason: 'renewal-failed',
      text: `changed TLS files cannot be loaded, so the previous ones remain in use: ${[...new Set(renewalFaults)].join('; ')}`,
      remedy: remedies.renewal,
    }
  if (lostChains.length > 0)
    yield {
      alarm: 'certificate',
      reason: 'chain-lost',
      text: `a renewed certificate is missing its chain: ${[...new Set(lostChains)].join('; ')}`,
      remedy: chainRemedy,
    }
  yield* expiryAlarms(expiries, remedies.listener, wallMs)
  yield* expiryAlarms(cluster, remedies.cluster, wallMs)
}

/** One for each file, about its certificate or revocation list that expires first. */
function* expiryAlarms(expiries: readonly Expiry[], certificateRemedy: string, wallMs: number): Generator<AlarmCause> {
  const overdue = expiries.filter(({ overdueMs }) => overdueMs <= wallMs).sort((a, b) => a.expiresMs - b.expiresMs)
  const reported = new Set<string>()
  for (const { file, subject, isList, expiresMs } of overdue) {
    if (reported.has(file)) continue
    reported.add(file)
    const names = { file }
    const which = `the ${isList ? 'revocation list of' : 'certificate'} ${shortened(subject)} in ${file}`
    const remedy = isList ? remedies.list : certificateRemedy
    const time = timeText(expiresMs)
    yield expiresMs <= wallMs
      ? { alarm: 'certificate-expired', names, text: `${which} expired at ${time}`, remedy }
      : { alarm: 'certificate', reason: 'expires-soon', names, text: `${which} expires at ${time}`, remedy }
  }
}
