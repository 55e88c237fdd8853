import { Session } from 'node:inspector/promises'
import { loadSystemCalls, releaseFreeMemory } from '../../../src/base/platform/net/epoll/system-calls.ts'
import { SeededRandom } from '../../support/random.ts'
import { ScriptRunner } from './script-runner.ts'
import { Finding } from './finding.ts'
import { type BrokerSetup, brokerSetups } from './broker-setups.ts'
import { minimise } from './minimise.ts'
import { mutateScript } from './mutations.ts'
import { seedScripts } from './seed-scripts.ts'
import { bytesOf, type Script } from './script.ts'

export interface Plan {
  readonly frames: number
  readonly seed: number
  /** Default: all setups. */
  readonly kinds?: readonly BrokerSetup[]
  /** Whether the script of an error is reduced, which can take a minute. Default: true. */
  readonly minimises?: boolean
  /** Called with the progress. */
  readonly progress?: (frames: number) => void
  /** Called for each script that reaches new features, with the number of frames so far. */
  readonly fresh?: (fresh: { script: Script; setup: BrokerSetup; features: readonly string[] }, frames: number) => void
}

/** An error, with the smallest script that causes it. */
export interface Found {
  readonly finding: Finding
  readonly setup: BrokerSetup
  readonly script: Script
}

export interface Outcome {
  readonly frames: number
  readonly scripts: number
  /** Observed combinations of version, packet, state and outcome. */
  readonly features: number
  /** The slowest step, measured as the minimum of several runs to exclude other load. */
  readonly slowest: { readonly ms: number; readonly tries: number }
  /** Growth between the second and the last tenth of the campaign. */
  readonly heapGrowthBytes: number
  readonly rssGrowthBytes: number
  readonly found: Found | undefined
}

/** Maximum number of scripts that one broker runs. */
const longestLifetime = 2000
/** Maximum number of scripts with new features that are used for mutation; the newest are kept. */
const mostFresh = 2000
/** Maximum size of such a script. Mutation creates larger ones again. */
const mostFreshBytes = 8192

/** Runs mutated scripts with all broker setups in turn, until `frames` packets were read or an error was found. */
export async function campaign({
  frames: wanted,
  seed,
  kinds = brokerSetups,
  minimises = true,
  progress,
  fresh,
}: Plan): Promise<Outcome> {
  const random = new SeededRandom(seed)
  // A short campaign must also reach each setup.
  const lifetime = Math.min(longestLifetime, Math.ceil(wanted / 75))
  const real = seedScripts()
  const pool = [...real]
  const met = new Set<string>()
  let frames = 0
  let scripts = 0
  const memory = new MemoryTrend()
  const slowest = { ms: 0, tries: 0 }
  let found: Found | undefined
  const { stackTraceLimit } = Error
  // Without stack traces, because creating them takes half of the time.
  Error.stackTraceLimit = 0
  while (frames < wanted && !found) {
    const kind = kinds[Math.floor(scripts / lifetime) % kinds.length]!
    const runner = await ScriptRunner.start(kind)
    for (let i = 0; i < lifetime && frames < wanted && !found; i++, scripts++) {
      const script = mutateScript(random, pool)
      try {
        const trace = await runner.run(script)
        frames += trace.frames
        if (trace.slowestMs > suspectMs && trace.slowestMs > slowest.ms) {
          const bestMs = await best(script, kind)
          if (bestMs > slowest.ms) Object.assign(slowest, { ms: bestMs, tries })
        }
        const features = trace.features.filter((feature) => !met.has(feature))
        if (features.length === 0) continue
        for (const feature of features) met.add(feature)
        fresh?.({ script, setup: kind, features }, frames)
        if (bytesOf(script) > mostFreshBytes) continue
        if (pool.length < real.length + mostFresh) pool.push(script)
        else pool[real.length + (scripts % mostFresh)] = script
      } catch (fault) {
        found = minimises ? await least(script, kind, fault) : { finding: findingOf(fault), setup: kind, script }
      }
    }
    await memory.add(frames / wanted)
    progress?.(frames)
  }
  Error.stackTraceLimit = stackTraceLimit
  return { frames, scripts, features: met.size, slowest, ...memory.growth, found }
}

/** Slower steps are measured again. */
const suspectMs = 2
const tries = 5

/** The minimum duration of the slowest step in a script. */
async function best(script: Script, kind: BrokerSetup): Promise<number> {
  let least = Infinity
  for (let i = 0; i < tries; i++)
    least = Math.min(least, (await (await ScriptRunner.start(kind)).run(script)).slowestMs)
  return least
}

/** Runs a script with a new broker. @throws the error that it causes */
export async function replay(script: Script, kind: BrokerSetup): Promise<void> {
  await (await ScriptRunner.start(kind)).run(script)
}

async function least(script: Script, kind: BrokerSetup, fault: unknown): Promise<Found> {
  const first = findingOf(fault)
  const again = async (smaller: Script): Promise<Finding | undefined> => {
    try {
      await replay(smaller, kind)
      return undefined
    } catch (other) {
      return findingOf(other)
    }
  }
  if ((await again(script))?.kind !== first.kind)
    return {
      finding: new Finding(first.kind, `${first.message} (alone it passes)`, { cause: fault }),
      setup: kind,
      script,
    }
  const small = await minimise(script, async (smaller) => (await again(smaller))?.kind === first.kind)
  Error.stackTraceLimit = 20
  return { finding: (await again(small)) ?? first, setup: kind, script: small }
}

function findingOf(fault: unknown): Finding {
  return fault instanceof Finding ? fault : new Finding('thrown', String(fault), { cause: fault })
}

/**
 * The growth of memory after garbage collections. V8 keeps a varying number of free pages, so each tenth of the campaign is represented by
 * its median.
 */
class MemoryTrend {
  readonly #tenths: { heapBytes: number[]; rssBytes: number[] }[] = []

  /** @param way progress from 0 to 1 */
  async add(way: number): Promise<void> {
    await releaseGarbage()
    const tenth = (this.#tenths[Math.min(9, Math.floor(way * 10))] ??= { heapBytes: [], rssBytes: [] })
    tenth.heapBytes.push(process.memoryUsage().heapUsed)
    tenth.rssBytes.push(process.memoryUsage.rss())
  }

  get growth(): { heapGrowthBytes: number; rssGrowthBytes: number } {
    const looked = this.#tenths.filter((tenth) => tenth !== undefined)
    const [from, to] = [looked[1] ?? looked[0]!, looked.at(-1)!]
    return {
      heapGrowthBytes: median(to.heapBytes) - median(from.heapBytes),
      rssGrowthBytes: median(to.rssBytes) - median(from.rssBytes),
    }
  }
}

/**
 * After `gc()`, V8 keeps dozens of megabytes of empty pages and dead buffers, and glibc keeps over 100 MB that V8's compiler has freed.
 * This returns both to the system, as a running broker does.
 */
async function releaseGarbage(): Promise<void> {
  const session = new Session()
  session.connect()
  await session.post('HeapProfiler.collectGarbage')
  session.disconnect()
  await loadSystemCalls()
  releaseFreeMemory()
}

function median(numbers: readonly number[]): number {
  return numbers.toSorted((a, b) => a - b)[numbers.length >> 1]!
}
