import { expect, test } from 'vitest'
import { listOf } from '../../fleet/devices/kit.ts'
import { bySize, caseCount, givenCases } from '../../support/size.ts'
import { SimulationRandom } from '../random.ts'
import { accept } from './kit.ts'
import { Site } from './site.ts'
import { stageAfter } from './stage-rule.ts'

// How many devices a deadly update costs before its rollout stops. With TEST_CASES, the test prints the figures.

const limits = { failureLimit: 3, maxInProgress: Infinity }

test.each([
  ['a third', 1 / 3, 100],
  ['2%', 0.02, givenCases === undefined ? bySize(200, 1000) : 1000],
])(
  'an update that kills %s of the devices costs only the stages up to the third death',
  { timeout: 900_000 },
  (name, share, fleetSize) => {
    const fleet = new AwakeFleet()
    const losses = Array.from({ length: caseCount(10, 200) }, (_, seed) => {
      const random = new SimulationRandom(seed)
      const deaths = Array.from({ length: fleetSize }, () => random.chance(share))
      const lost = fleet.update(deaths)
      expect(lost, `seed ${seed}`).toBe(lossByRule(deaths))
      return lost
    }).sort((a, b) => a - b)
    const [median, p99, worst] = [0.5, 0.99, 1].map((part) => losses[Math.ceil(part * losses.length) - 1])
    if (givenCases !== undefined)
      process.stdout.write(
        `kills ${name}, ${losses.length} runs: median ${median}, 99th percentile ${p99}, worst ${worst}\n`,
      )
  },
)

/** @param deaths for each device in the order in which they get the update, whether it dies */
function lossByRule(deaths: readonly boolean[]): number {
  let [reached, lost] = [0, 0]
  while (reached < deaths.length && lost < limits.failureLimit) {
    reached = stageAfter(limits, reached)[1]
    lost = deaths.slice(0, reached).filter(Boolean).length
  }
  return lost
}

/** Connected devices on one node. One that dies acknowledges the update and never answers. All work again for the next update. */
class AwakeFleet {
  #site!: Site
  #deaths: readonly boolean[] = []
  #reached = 0
  #updates = 0

  /** @returns the number of devices that have died when the rollout has ended */
  update(deaths: readonly boolean[]): number {
    // Idle test clients lose their connection after some 20 simulated minutes, and must all be awake.
    if (this.#updates++ % 20 === 0) this.#start(deaths.length)
    ;[this.#deaths, this.#reached] = [deaths, 0]
    const { broker } = this.#site.running[0]!
    const { id } = accept(broker, listOf(broker), 'update', {
      topic: 'update/%u',
      // On a shared topic, a device would wait for its answer to the update that has killed it.
      answerTopic: `result/%u/${this.#updates}`,
      answerIf: 'payload.ok',
      answerWithinSeconds: 10,
      stopAfter: { amount: limits.failureLimit, isPercent: false },
    })
    const { commands } = broker
    for (let seconds = 0; commands.countsOf(commands.get(id)!).results.open > 0; seconds++) {
      expect(seconds).toBeLessThan(600)
      this.#site.cluster.run(1000)
    }
    return deaths.slice(0, this.#reached).filter(Boolean).length
  }

  #start(fleetSize: number): void {
    const { cluster } = (this.#site = new Site(this.#updates, 1))
    for (let at = 0; at < fleetSize; at++) {
      const name = `pump-${at}`
      const client = cluster.client('a', name, { username: name })
      cluster.subscribe(client, `update/${name}`, 1)
      client.onPacket = ({ cmd }) => {
        if (cmd === 'publish' && !this.#deaths[this.#reached++])
          cluster.time.at(cluster.time.now() + 500, () =>
            client.publish(`result/${name}/${this.#updates}`, '{"ok":true}', 1),
          )
      }
    }
    cluster.run(10_000)
    expect(listOf(cluster.machine('a').broker)).toHaveLength(fleetSize)
  }
}
