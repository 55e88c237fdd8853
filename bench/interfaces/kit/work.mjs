import { setTimeout as delay } from 'node:timers/promises'

const longestWaitMs = 60_000

/** Calls `work` with each number below `count`, `atOnce` at a time. It also gets the number of its lane, which is below `atOnce`. */
export async function inLanes(count, atOnce, work) {
  let next = 0
  const runLane = async (_, lane) => {
    while (next < count) await work(next++, lane)
  }
  await Promise.all(Array.from({ length: atOnce }, runLane))
}

export async function until(what, isDone, pauseMs = 20) {
  const endMs = performance.now() + longestWaitMs
  while (!(await isDone())) {
    if (performance.now() > endMs) throw new Error(`timeout while waiting for ${what}`)
    await delay(pauseMs)
  }
}

/** @returns a function that makes a JSON reading of about `bytes` from a sequence number. Most of a large one is a list of numbers. */
export function readingsOf(bytes) {
  const samples = Array.from({ length: Math.round((bytes - 90) / 6) }, (_, at) => (1001 + ((at * 370) % 8990)) / 100)
  const rest = `"battery":80,"status":"ok","samples":${JSON.stringify(samples)}`
  return (seq) => `{"seq":${seq},"temp":${(150 + (seq % 100)) / 10},"humidity":${seq % 90},${rest}}`
}

/** The size of a row that depends on a number, such as `5,000 devices`. */
export function sizeOf(count, noun, target) {
  return { name: `${count.toLocaleString('en-US')} ${noun}`, count, target }
}
