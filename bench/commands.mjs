// The time of large commands, and the longest wait of another client meanwhile. devices/fleet.mjs describes that bystander.
//   npm run -s build && node bench/commands.mjs [--connected 15000] [--updated 10000] [--sleeping 200000]
// The first command goes to devices that are connected over TCP. Its time ends when the API says that all have acknowledged it.
// The second one is a staged rollout with a failure limit of 3. Its devices are connected over TCP, and succeed within a second.
// The third one goes to devices that have connected once. It is accepted, listed in pages and cancelled.
// One client subscribes to the events of all three. The broker needs a descriptor for each connected device (`ulimit -n`).
// The exit code is 1 if a target is missed.
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { addUsers, reportAll, withBroker, withWorkers } from './devices/fleet.mjs'
import { isTiny } from './support/size.mjs'

const targets = { acknowledgedMs: 10_000, rolloutMs: 120_000, acceptedMs: 5000, waitMs: 50 }
/** The wait for a command or its events ends after this time. */
const patienceSeconds = 300
const command = { topic: 'devices/%u/set', payload: 'off' }

const { values } = parseArgs({
  options: {
    connected: { type: 'string', default: '15000' },
    updated: { type: 'string', default: '10000' },
    sleeping: { type: 'string', default: '200000' },
  },
})
for (const [name, value] of Object.entries(values))
  if (!/^[1-9]\d*$/.test(value)) throw new Error(`--${name} must be a positive integer, not "${value}"`)

await withBroker('fsync', {}, async (site) => {
  await addUsers(site.node, 1, () => ['events', 'staff'])
  await withClients(['events', site.port], async (events) => {
    await measureConnected(site, Number(values.connected), events)
    await measureRollout(site, Number(values.updated), events)
    await measureSleeping(site, Number(values.sleeping), events)
  })
})

async function measureConnected(site, count, events) {
  const beganMs = performance.now()
  await addUsers(site.node, count, (at) => [`connected-${at}`, 'connected'])
  await withClients(['connected', site.port, count], (received) =>
    withSteps(site, `${count} connected devices`, beganMs, async (request, step) => {
      await step('sent and acknowledged', targets.acknowledgedMs, async () => {
        const { states } = await request('/v1/commands', {
          ...command,
          to: { group: 'connected' },
          wait: patienceSeconds,
        })
        expectCount('acknowledged recipients', states.acknowledged, count)
      })
      await step('remaining events', undefined, () => untilEvents(events, count))
      expectCount('deliveries', await received(), count)
    }),
  )
}

async function measureRollout(site, count, events) {
  const beganMs = performance.now()
  await addUsers(site.node, count, (at) => [`updated-${at}`, 'updated'])
  const eventsBefore = await events()
  await withClients(['updated', site.port, count], (received) =>
    withSteps(site, `${count} devices in a staged rollout`, beganMs, async (request, step) => {
      await step('all have succeeded', targets.rolloutMs, async () => {
        const { statuses } = await request('/v1/commands', {
          ...command,
          to: { group: 'updated' },
          answerTopic: 'devices/%u/result',
          succeedsIf: 'payload.ok',
          answerWithin: 600,
          stopAfterFailures: 3,
          wait: patienceSeconds,
        })
        expectCount('successes', statuses.succeeded, count)
      })
      await step('remaining events', undefined, () => untilEvents(events, eventsBefore + count))
      expectCount('deliveries', await received(), count)
    }),
  )
}

async function measureSleeping(site, count, events) {
  const beganMs = performance.now()
  await addUsers(site.node, count, (at) => [`device-${at}`, 'sleeping'])
  await reportAll(site.node.broker, count)
  const eventsBefore = await events()
  await withSteps(site, `${count} sleeping devices`, beganMs, async (request, step) => {
    let path
    await step('accepted', targets.acceptedMs, async () => {
      const { id, states } = await request('/v1/commands', { ...command, to: { group: 'sleeping' } })
      expectCount('waiting recipients', states.waiting, count)
      path = `/v1/commands/${id}`
    })
    await step('list of commands, and counts', undefined, async () => {
      await request('/v1/commands')
      await request(path)
    })
    await step('up to 10 pages of 1,000 recipients', undefined, async () => {
      for (let page = 0, cursor = ''; page < 10 && cursor !== undefined; page++) {
        const { total, next } = await request(`${path}/devices?state=waiting&limit=1000${cursor}`)
        expectCount('listed recipients', total, count)
        cursor = next && `&cursor=${next}`
      }
    })
    await step('cancelled', undefined, async () => {
      const { states } = await request(`${path}/cancel`, {})
      expectCount('cancelled recipients', states.cancelled, count)
    })
    await step('remaining events', undefined, () => untilEvents(events, eventsBefore + count))
  })
}

/** Ends the set-up, and runs `work` with a function that measures and prints one step. */
async function withSteps(site, title, beganMs, work) {
  await withWorkers(site, async ({ request, longestWaitMs }) => {
    // The first scan writes the rows of the new devices, and builds the index of their users.
    await request('/v1/device-counts')
    await request('/v1/commands')
    console.log(`${title} (set-up ${((performance.now() - beganMs) / 1000).toFixed(0)} s)`)
    await longestWaitMs()
    await work(request, async (name, targetMs, run) => {
      const stepMs = performance.now()
      await run()
      const time = judged(performance.now() - stepMs, targetMs)
      console.log(`  ${name}: ${time}, longest wait ${judged(await longestWaitMs(), targets.waitMs)}`)
    })
  })
}

function judged(ms, targetMs) {
  if (targetMs === undefined) return `${ms.toFixed(0)} ms`
  if (ms > targetMs && !isTiny) process.exitCode = 1
  return `${ms.toFixed(0)} ms (${ms > targetMs ? 'MISSED ' : ''}target ${targetMs})`
}

/** Runs `work` with a function that gives the number of messages that the clients have received. */
async function withClients(args, work) {
  // V8's helper threads would not get the lower priority of that process.
  const execArgv = ['--single-threaded-gc']
  const child = fork(new URL('devices/clients.mjs', import.meta.url), args.map(String), { execArgv })
  const exited = once(child, 'exit')
  const failed = async () => Promise.reject(new Error(`the process of the ${args[0]} has ended: ${await exited}`))
  const answer = async () => (await Promise.race([once(child, 'message'), failed()]))[0]
  try {
    await answer()
    await work(() => (child.send(''), answer()))
  } finally {
    child.kill()
    await exited
  }
}

async function untilEvents(events, count) {
  const endMs = performance.now() + patienceSeconds * 1000
  while ((await events()) < count && performance.now() < endMs) await sleep(50)
  expectCount('events', await events(), count)
}

function expectCount(what, found, wanted) {
  if (found !== wanted) throw new Error(`${found} ${what} instead of ${wanted}`)
}
