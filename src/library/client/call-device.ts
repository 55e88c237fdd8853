import { AdminProblem, malformed } from '../../admin/api/admin-problem.ts'
import type { RecipientItem } from '../../admin/api/commands.ts'
import { api } from '../../admin/api/index.ts'
import { parseMilliseconds } from '../../admin/api/units.ts'
import {
  type CommandMethods,
  commandMethods,
  type CommandOptions,
  commandRequestOf,
} from '../../admin/commands/methods.ts'
import { type Api, localCalls } from '../../admin/http/requests.ts'
import { parseJson } from '../../base/util/attempt.ts'
import { backOff } from '../../base/util/back-off.ts'
import { isOutage } from './http-calls.ts'
import { pause, withTimeLimit } from './waiting.ts'

/**
 * Gives an API whose requests end when the signal is aborted.
 * @param canPoll the caller repeats its requests itself, and one that finds no room to wait fails at once with `too-many-waits`
 */
export type ApiOf = (signal: AbortSignal | undefined, canPoll?: boolean) => Api

/** A device ID. Add `user` or `tenant` if several devices share it. */
export type CalledDevice = NonNullable<CommandOptions['to']['devices']>[number]

const commandFields = [
  'name',
  'topic',
  'payload',
  'encoding',
  'answerTopic',
  'answerIf',
  'anyAnswer',
  'succeedsIf',
  'failsIf',
  'idempotencyKey',
] as const

/** Without `answerTopic`, the device must respond with MQTT 5 correlation data. */
export interface CallOptions extends Pick<CommandOptions, (typeof commandFields)[number]> {
  /** How long to wait for the response, such as `500ms`, `20s` or `5m`. Default: `30s`. */
  readonly within?: string | undefined
  /** Aborting it cancels the command. */
  readonly signal?: AbortSignal | undefined
}

const maxWithinMs = 86_400_000
/** Of one request. Proxies close a connection that is silent for a minute. */
const waitSeconds = 25
/** Between two attempts. A node that is stopping ends each wait at once, and so does a lack of room to wait. */
const againMs = { first: 200, most: 3000 } as const
/** The time for the cancellation. The command expires after it, in case this program has ended or cannot reach the broker. */
const cancelSeconds = 5

/** See `commands.call`. @param signal in place of that of the options */
export async function callDevice(
  apiOf: ApiOf,
  device: CalledDevice,
  { within = '30s', signal: _, ...fields }: CallOptions,
  signal: AbortSignal | undefined,
): Promise<unknown> {
  const withinMs = typeof within === 'string' ? parseMilliseconds(within) : NaN
  if (!(withinMs > 0 && withinMs <= maxWithinMs))
    throw malformed('within: must be a time with a unit, such as "500ms" or "20s", of up to 24h')
  const unknown = Object.keys(fields).find((name) => !(commandFields as readonly string[]).includes(name))
  if (unknown !== undefined) throw malformed(`${unknown}: commands.call has no such option`)
  signal?.throwIfAborted()
  const call = new DeviceCall(apiOf, typeof device === 'string' ? device : device.id, {
    ...fields,
    to: { devices: [device] },
    answer: fields.answerTopic === undefined,
    expires: Math.ceil(withinMs / 1000) + cancelSeconds,
    // The key lets a request be repeated, which is also how it waits again.
    idempotencyKey: fields.idempotencyKey ?? crypto.randomUUID(),
  })
  return withTimeLimit(withinMs, signal, async (limit) => {
    try {
      return call.responseOf(await call.untilFinished(limit), within)
    } catch (error) {
      if (!limit.aborted && !call.mayBeOpen(error)) throw error
      const recipient = await call.cancel()
      signal?.throwIfAborted()
      // The response may have arrived just before the cancellation.
      if (limit.aborted || recipient?.state === 'answered') return call.responseOf(recipient, within)
      throw error
    }
  })
}

/** One command for one device. */
class DeviceCall {
  readonly #apiOf: ApiOf
  readonly #device: string
  readonly #command: CommandOptions
  /** Undefined until the broker has confirmed the command. */
  #id: string | undefined
  #isFinished = false

  constructor(apiOf: ApiOf, device: string, command: CommandOptions) {
    this.#apiOf = apiOf
    this.#device = device
    this.#command = command
  }

  async untilFinished(signal: AbortSignal): Promise<RecipientItem | undefined> {
    // The first request does not wait, so that the ID is known when the command must be cancelled.
    this.#id = (await commandMethods(localCalls(this.#apiOf(signal))).send(this.#command)).id
    const commands = commandMethods(localCalls(this.#apiOf(signal, true)))
    for (let attempts = 0; ; attempts++) {
      const beganMs = performance.now()
      try {
        const recipients = await this.#waitOrPoll(commands)
        if (this.#isFinished) return decisive(recipients)
      } catch (error) {
        // The command outlasts a restart of the broker.
        if (!isOutage(error) && !(error instanceof AdminProblem && error.code === 'no-answer')) throw error
      }
      await pause(Math.max(0, beganMs + backOff(againMs.first, againMs.most, attempts) - performance.now()), signal)
    }
  }

  /** Calls to sleeping devices can take all the room to wait, which must not delay the response of a device that is awake. */
  async #waitOrPoll(commands: CommandMethods): Promise<readonly RecipientItem[]> {
    try {
      const { id, finished, devices = [] } = await commands.send({ ...this.#command, wait: waitSeconds })
      this.#id = id
      this.#isFinished = finished
      return devices
    } catch (error) {
      if (!(error instanceof AdminProblem && error.code === 'too-many-waits')) throw error
      const { items } = await commands.devices(this.#id!)
      this.#isFinished = items.every(({ result }) => result !== 'open')
      return items
    }
  }

  /** Whether a device may still receive the command after this error. */
  mayBeOpen(error: unknown): boolean {
    if (this.#id !== undefined) return !this.#isFinished
    return error instanceof AdminProblem && (error.code === 'outcome-unknown' || error.code === 'not-stored')
  }

  /** @returns the final state of the recipient; undefined if the broker has not confirmed the cancellation */
  cancel(): Promise<RecipientItem | undefined> {
    return withTimeLimit(cancelSeconds * 1000, undefined, async (signal) => {
      const call = localCalls(this.#apiOf(signal))
      const find = async () => (await call(api.commands.preview, commandRequestOf(this.#command))).repeats
      // The broker may still be selecting the device of an interrupted request. A preview takes as long, so the second one finds it.
      const id = (this.#id ??= (await find()) ?? (await find()))
      if (id === undefined) return undefined
      await call(api.commands.cancel, { id })
      return decisive((await call(api.commands.devices, { id })).items)
    }).catch(() => undefined)
  }

  /** @throws AdminProblem unless the device has succeeded */
  responseOf(recipient: RecipientItem | undefined, within: string): unknown {
    const problem = (status: number, code: AdminProblem['code'], detail: string): AdminProblem =>
      new AdminProblem(
        status,
        code,
        `device ${JSON.stringify(this.#device)} ${detail}`,
        {},
        { id: this.#id, recipient },
      )
    if (recipient === undefined) {
      const detail = `may or may not have responded within ${within}, because the broker did not confirm a cancellation; the command expires ${String(this.#command.expires)} s after the broker accepted it`
      throw problem(504, 'timed-out', detail)
    }
    const { state, result, answer } = recipient
    const why = [recipient.detail, recipient.problem].filter(Boolean).join('; ') || 'it has received the command'
    if (result === 'succeeded' && answer?.isCut === false) return parsed(answer)
    if (result === 'succeeded') throw problem(502, 'answer-too-large', 'succeeded, but its response exceeds 16 KiB')
    if (result === 'unconfirmed') throw problem(504, 'unconfirmed', `may or may not have executed the command: ${why}`)
    const hasExpired = state === 'expired' || recipient.reason === 'no-answer'
    if (state === 'answered' || (this.#isFinished && !hasExpired))
      throw problem(409, 'command-failed', `has not succeeded, and its state is ${state}: ${why}`)
    throw problem(504, 'timed-out', `did not respond within ${within}, so the command is no longer sent: ${why}`)
  }
}

/** A user name stands for all clients of that user that have no fixed client ID. */
function decisive(recipients: readonly RecipientItem[]): RecipientItem | undefined {
  return recipients.find(({ result }) => result === 'succeeded') ?? recipients[0]
}

function parsed({ payload, encoding }: NonNullable<RecipientItem['answer']>): unknown {
  if (encoding === 'base64') return Buffer.from(payload, encoding)
  const value = parseJson(payload.replace(/^\ufeff/, ''))
  return value === undefined ? payload : value
}
