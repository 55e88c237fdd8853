import type { OutputControl, OutputStats } from '../../outputs/control.ts'
import { absentWarning } from '../../payloads/expressions/fields.ts'
import type { AlarmCause } from './alarm.ts'
import { RecentEvents } from './recent.ts'
import type { AlarmRemedy } from './remedy.ts'
import { plural } from '../../base/util/quantities.ts'

/** A restart of the target usually takes less. */
const failingMs = 60_000
const nearlyFull = 0.8

const spaceRemedy: AlarmRemedy = ({ output }) =>
  `fix or resume the output (godwit outputs show ${output}), or raise its maxBytes and reload`

/** Alarms for the outputs and bridges that run on this node. */
export class OutputAlarms {
  readonly #outputs: OutputControl
  /** The counter is stored, so its first value on this node raises no alarm. */
  #droppedBefore = new Map<string, number>()
  readonly #dropped = new RecentEvents((count) => ({
    alarm: 'overtaken',
    remedy: spaceRemedy,
    text: `${plural(count, 'message')} removed that other outputs had not sent`,
  }))

  constructor(outputs: OutputControl) {
    this.#outputs = outputs
  }

  *problems(nowMs: number): Generator<AlarmCause> {
    const before = this.#droppedBefore
    // An output may run on another node for a moment, to refill its target from a former source.
    this.#droppedBefore = new Map([...before].filter(([name]) => this.#outputs.configured.has(name)))
    for (const [name, output] of this.#outputs.hosted) {
      const stats = output.stats()
      const names = { output: name }
      for (const cause of causesOf(stats)) yield { ...cause, names }
      this.#droppedBefore.set(name, stats.dropped)
      this.#dropped.add(name, stats.dropped - (before.get(name) ?? stats.dropped), (count) => ({
        alarm: 'overtaken',
        names,
        remedy: spaceRemedy,
        text: `${plural(count, 'message')} dropped that output ${name} had not sent, or that its target has lost`,
      }))
    }
    yield* this.#dropped.problems(nowMs)
  }
}

function* causesOf(stats: OutputStats): Generator<AlarmCause, void, void> {
  const { name, state, problem = 'no answer', lagBytes, maxBytes = Infinity } = stats
  const waiting = plural(stats.lagMessages, 'message')
  if (state === 'removed')
    return yield {
      alarm: 'output-removed',
      text: `output ${name} is no longer configured, but still has ${waiting} to send`,
      remedy: ({ output }) =>
        `configure it again to send them, or delete them with godwit outputs rm ${output} --delete-messages`,
    }
  if (state === 'blocked')
    yield {
      alarm: 'output-blocked',
      text: `output ${name} is blocked, with ${waiting} waiting: ${problem}`,
      remedy: stats.isHeldBack
        ? 'the output resumes automatically once the cause is fixed; godwit cluster status shows the nodes'
        : ({ output }) =>
            `fix the target, or fix the configuration and reload; godwit outputs resume ${output} retries immediately`,
    }
  else if (state !== 'paused' && stats.failingMs >= failingMs)
    yield {
      alarm: 'output-failing',
      text: `output ${name} has been failing for more than a minute, with ${waiting} waiting: ${problem}`,
      remedy: 'start the target, or check the network; the output resumes automatically',
    }
  const { degradation } = stats
  const resend = stats.stream === undefined ? 'godwit dlq replay --output' : 'godwit outputs rewind'
  if (degradation !== undefined && state !== 'paused' && state !== 'blocked')
    yield {
      alarm: 'output-degraded',
      reason: degradation.hasLetters ? 'output-rejected' : 'skipped',
      text: `output ${name} is degraded: ${degradation.summary}${degradation.hasLetters ? `; see godwit dlq ls --output ${name}` : ''}`,
      remedy: degradation.hasLetters
        ? ({ output }) =>
            `godwit outputs show ${output} shows the last error; fix the cause, and use ${resend} ${output}`
        : ({ output }) =>
            `godwit outputs test ${output} --from earliest shows why; fix the output, reload, and rewind it`,
    }
  const absent = absentWarning(name, stats.missingFields)
  if (absent !== undefined)
    yield {
      alarm: 'output-impaired',
      reason: 'missing-field',
      text: `output ${name} is only partly working: ${absent}`,
      remedy: 'fix the expression and reload; if the field is rare, test it with has()',
    }
  if (stats.warning !== undefined)
    yield {
      alarm: 'output-impaired',
      text: `output ${name} is only partly working: ${stats.warning}`,
      remedy: 'check the permissions and limits on both sides; the log has the details',
    }
  if (stats.isFull)
    yield {
      alarm: 'output-full',
      text: `the buffer of output ${name} is full and is rejecting messages`,
      remedy: spaceRemedy,
    }
  else if (lagBytes >= nearlyFull * maxBytes)
    yield {
      alarm: 'output-filling',
      text: `the buffer of output ${name} is ${Math.min(100, Math.floor((100 * lagBytes) / maxBytes))}% full`,
      remedy: spaceRemedy,
    }
}
