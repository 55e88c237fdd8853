import { type Column, printRows } from '../../support/output.ts'
import { endpointUrl } from '../../support/client/endpoint.ts'
import type { ClientSettings } from '../../support/client/settings.ts'
import type { ConformanceFlags } from '../conformance.ts'
import { CliError, Exit, note, onInterrupt, usageError, type Io } from '../../support/io.ts'
import { Progress } from '../../support/progress.ts'
import { UnsupportedFeature } from './client.ts'
import { connectionChecks, messageChecks, mqtt5Checks } from './checks.ts'
import { type BrokerFeatures, CheckScope, type ConformanceCheck } from './scope.ts'

interface PlannedCheck {
  readonly version: 4 | 5
  readonly clause: string
  readonly check: ConformanceCheck
}

interface CheckOutcome {
  readonly result: 'pass' | 'fail' | 'skip'
  readonly detail: string
}
type CheckRow = CheckOutcome & Readonly<Record<'mqtt' | 'clause' | 'check', string>>

/** What a broker offers with one version of MQTT. */
type VersionSupport = BrokerFeatures | UnsupportedFeature

/** `godwit conformance`. */
export async function conformance(settings: ClientSettings, flags: ConformanceFlags, io: Io): Promise<void> {
  const plan = planOf(flags)
  if (plan.length === 0) throw usageError('--only does not match any check')
  const hasToolIds = plan.some(({ version }) => version === 4) && (await acceptsToolIds(settings, flags))
  const scopeOf = (version: 4 | 5): CheckScope => new CheckScope(settings, version, flags, version === 4 && hasToolIds)
  const support = new Map<number, VersionSupport>()
  for (const { version } of plan)
    if (!support.has(version)) support.set(version, await probe(scopeOf(version), settings, version))
  const rows: CheckRow[] = []
  const stop = new AbortController()
  // The running check still cleans up, unless a second signal ends the process.
  using _interrupts = onInterrupt(io, (error) => stop.abort(error))
  const progress = new Progress(io)
  progress.poll(() => `${rows.length} of ${plan.length} checks`)
  for (const { version, clause, check } of plan) {
    if (stop.signal.aborted) break
    const outcome = await runCheck(check, scopeOf(version), support.get(version)!, io)
    rows.push({ mqtt: version === 5 ? '5.0' : '3.1.1', clause, check: check.title, ...outcome })
  }
  progress.end()
  printRows(rows, columns, flags, io)
  const count = (wanted: CheckOutcome['result']): number => rows.filter(({ result }) => result === wanted).length
  note(io, `${count('pass')} passed, ${count('fail')} failed, ${count('skip')} skipped`)
  stop.signal.throwIfAborted()
  if (count('fail') > 0 || count('pass') === 0) throw new CliError(Exit.failure, '')
}

function planOf({ protocolVersion, only = [''] }: ConformanceFlags): PlannedCheck[] {
  const versions = ([4, 5] as const).filter((version) => version === (protocolVersion ?? version))
  return versions.flatMap((version) =>
    [...connectionChecks, ...messageChecks, ...mqtt5Checks].flatMap((check) => {
      const number = check.clauses[version]
      if (number === undefined) return []
      // Some requirements have no numbered statement.
      const clause = number.includes('-') ? `MQTT-${number}` : `section ${number}`
      const text = `${clause} ${check.title}`.toLowerCase()
      return only.some((part) => text.includes(part.toLowerCase())) ? [{ version, clause, check }] : []
    }),
  )
}

/** With MQTT 3.1.1, a tool declares itself by a client id that another broker may refuse. */
async function acceptsToolIds(settings: ClientSettings, flags: ConformanceFlags): Promise<boolean> {
  const support = await probe(new CheckScope(settings, 4, flags, true), settings, 4).catch(() => undefined)
  return support !== undefined && !(support instanceof UnsupportedFeature)
}

/** @throws CliError when the broker cannot be reached or refuses the log-in, which says nothing about its conformance */
async function probe(scope: CheckScope, settings: ClientSettings, version: 4 | 5): Promise<VersionSupport> {
  try {
    return (await scope.connect()).connack!.properties ?? {}
  } catch (error) {
    if (error instanceof UnsupportedFeature) return error
    const target = `${endpointUrl(settings.route.endpoint)} with ${version === 5 ? 'mqttv5' : 'mqttv311'}`
    const exit = error instanceof CliError ? error.exit : Exit.failure
    throw new CliError(exit, `cannot connect to ${target}: ${(error as Error).message}`)
  } finally {
    await scope.cleanUp()
  }
}

async function runCheck(
  check: ConformanceCheck,
  scope: CheckScope,
  support: VersionSupport,
  io: Io,
): Promise<CheckOutcome> {
  if (support instanceof UnsupportedFeature) return { result: 'skip', detail: support.message }
  try {
    scope.features = support
    await check.run(scope)
    return { result: 'pass', detail: '' }
  } catch (error) {
    return { result: error instanceof UnsupportedFeature ? 'skip' : 'fail', detail: (error as Error).message }
  } finally {
    await scope.cleanUp().catch(({ message }: Error) => {
      note(io, `the session ${scope.id} or the retained message ${scope.topic} may remain: ${message}`)
    })
  }
}

const columns: readonly Column<CheckRow>[] = ['result', 'mqtt', 'clause', 'check', 'detail']
