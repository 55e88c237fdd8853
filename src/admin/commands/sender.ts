import type { CommandPreview, CommandRequest, SentCommand } from '../api/commands.ts'
import type { Command, CommandDraft, CommandRefusal } from '../../fleet/commands/command.ts'
import type { NewRecipients } from '../../fleet/commands/recipient-names.ts'
import { commandLimits } from '../../fleet/commands/states.ts'
import { topicFor } from '../../fleet/commands/topic-template.ts'
import { fingerprint } from '../../base/platform/fingerprint.ts'
import { inSlices, serial } from '../../base/util/steps.ts'
import type { RequestSender } from '../cluster/across-nodes.ts'
import { untilStored } from '../full-disk.ts'
import { AdminProblem, malformed } from '../http/problem.ts'
import type { RequestWaits } from '../http/waits.ts'
import { payloadOf } from '../messages/messages.ts'
import { storeFull } from '../messages/publishing.ts'
import type { CommandAdmin, CommandServices } from './command-admin.ts'
import { ForbiddenTopics, type RuleServices } from './forbidden-topics.ts'
import { checkName, commandBy } from './names.ts'
import { selectDevices, type SelectionParts, selectionText } from './selection.ts'
import { warningsOf } from './warnings.ts'

interface SenderParts extends CommandServices, SelectionParts, RuleServices {
  readonly admin: CommandAdmin
  readonly waits: RequestWaits
}

interface Acceptance {
  readonly command: Command
  readonly repeated: boolean
}

/** The recipients in the answer to a request with `wait`. */
const firstRecipients = { limit: 100, cursor: undefined }

/**
 * Turns requests into commands.
 *
 *   request ─▶ draft ─▶ a repeat? ─▶ scan of the devices ─▶ a repeat by now? ─▶ accept ─▶ confirmed ─▶ wait
 */
export class CommandSender {
  readonly #parts: SenderParts
  /** Commands are accepted one after the other, so that a repeated request finds the command of the first one. */
  readonly #inTurn = serial()

  constructor(parts: SenderParts) {
    this.#parts = parts
  }

  /** @throws AdminProblem; only with the code `not-stored` has a command been sent */
  async send(request: CommandRequest, sender?: RequestSender): Promise<SentCommand> {
    const { commands, admin, waits } = this.#parts
    const { wait } = request
    const draft = { ...draftOf(request), sender: senderText(sender) }
    if (wait) waits.checkRoom()
    const forbidden = new ForbiddenTopics(this.#parts, draft.topic)
    const { command, repeated } = this.#repeatOf(draft) ?? (await this.#create(draft, request.to, forbidden))
    // Sending to its devices again ends the alarm of a command that has stopped itself.
    for (const id of [request.to.failedIn, request.to.remainingIn]) {
      const earlier = id === undefined || repeated ? undefined : commandBy(commands, id)
      if (earlier?.stop === 'new') commands.cancel(earlier.id)
    }
    await this.#untilConfirmed(command)
    const warnings = [...forbidden.warnings, ...warningsOf(command, commands.admissions.olderNodes)]
    if (wait === undefined) return { ...admin.show(command), repeated, warnings }
    await waits.until(wait, (done) => commands.whenFinished(command, done))
    // The counts are read first, so that a finished command lists no open recipient.
    const shown = await admin.showWithOtherIds(command)
    const { items } = await admin.devices(command, firstRecipients)
    return { ...shown, repeated, warnings, devices: [...items] }
  }

  /** @throws AdminProblem as `send` does, but not for an empty selection */
  async preview({ to, topic }: Pick<CommandRequest, 'to' | 'topic'>): Promise<CommandPreview> {
    const { commands, clock } = this.#parts
    const draft = draftOf({ to, topic, payload: '', encoding: 'utf8', expires: 1, answer: false })
    const refusal = commands.check(draft)
    if (refusal !== undefined && 'kind' in refusal && refusal.kind === 'invalid') throw problemOf(refusal)
    let [total, connected] = [0, 0]
    let example: CommandPreview['example'] = null
    const recipients = commands.newRecipients()
    const forbidden = new ForbiddenTopics(this.#parts, topic)
    const doubts = await selectDevices(this.#parts, to, (device) => {
      const { id, user, client, isConnected } = device
      recipients.add(device)
      forbidden.check(device)
      total++
      if (isConnected) connected++
      if (example !== null && example.id <= id) return
      // The client id of a user that has never connected is not known yet.
      const resulting = topicFor(topic, user, client ?? '%c', id)
      if (resulting !== undefined) example = { id, topic: resulting }
    })
    const obstacle = total > 0 ? await inSlices(commands.checkRecipients(draft, recipients), clock) : undefined
    if (obstacle) throw problemOf(obstacle)
    return { total, connected, example, ...doubts, incomplete: [...doubts.incomplete], warnings: forbidden.warnings }
  }

  /** @throws AdminProblem when the draft is refused */
  #repeatOf(draft: CommandDraft): Acceptance | undefined {
    const earlier = this.#parts.commands.check(draft)
    if (earlier === undefined) checkName(this.#parts.commands, draft.name)
    return earlier && { command: unlessRefused(earlier), repeated: true }
  }

  async #create(draft: CommandDraft, to: CommandRequest['to'], forbidden: ForbiddenTopics): Promise<Acceptance> {
    const { commands, store } = this.#parts
    // Checked before the scan, because the list of devices lacks those that have connected since.
    if (store.full) throw storeFull(store)
    const recipients = commands.newRecipients()
    const scan = selectDevices(this.#parts, to, (device) => {
      recipients.add(device)
      forbidden.check(device)
    })
    // A fault of the selection does not count if an overlapping request with the same key has been accepted.
    await scan.catch(() => {})
    return this.#inTurn(
      async () => this.#repeatOf(draft) ?? scan.then((doubts) => this.#accept({ ...draft, ...doubts }, recipients)),
    )
  }

  async #accept(draft: CommandDraft, recipients: NewRecipients): Promise<Acceptance> {
    const { commands, store, clock, waits } = this.#parts
    if (recipients.size === 0) {
      const why = draft.incomplete.length > 0 ? `. ${draft.incomplete.join(' ')}` : ''
      throw new AdminProblem(409, 'no-recipients', `to: no device matches ${draft.selection}${why}`)
    }
    if (waits.isClosed) throw new AdminProblem(503, 'stopping', 'the node is stopping, so nothing was sent')
    if (store.full) throw storeFull(store)
    const beganMs = Math.floor(clock.wall())
    const command = unlessRefused(await inSlices(commands.accept(draft, recipients), clock))
    // An earlier command with the same key can arrive from another node between two slices.
    return { command, repeated: command.createdMs < beganMs }
  }

  /** The problem names the command, because devices get it even so. */
  async #untilConfirmed({ id }: Command): Promise<void> {
    try {
      await untilStored(this.#parts, (done) => this.#parts.commands.whenConfirmed(done))
    } catch (error) {
      if (!(error instanceof AdminProblem)) throw error
      throw new AdminProblem(error.status, error.code, `command ${id}: ${error.message}`, {}, { id })
    }
  }
}

/** @throws AdminProblem */
function draftOf(request: CommandRequest): CommandDraft {
  const { to, topic, expires, answerTopic, devicesPerMinute, idempotencyKey: key } = request
  const payload = payloadOf(request)
  if (payload.length > commandLimits.payloadBytes) {
    const detail = `payload: it has ${payload.length} bytes, and a command may have ${commandLimits.payloadBytes}`
    throw new AdminProblem(400, 'too-large', detail)
  }
  const expectsAnswer = request.answer || answerTopic !== undefined
  const { answerIf, succeedsIf } = request
  const failures = request.stopAfterFailures?.toString()
  const stopAfter =
    failures === undefined ? undefined : { amount: parseFloat(failures), isPercent: failures.endsWith('%') }
  const content = {
    name: request.name,
    topic,
    expiresSeconds: expires,
    expectsAnswer,
    answerTopic,
    devicesPerMinute,
    answerIf,
    succeedsIf,
    failsIf: request.failsIf,
    stopAfter,
    answerWithinSeconds: request.answerWithin,
  }
  // The schema has put the fields of `to` into a fixed order. A repeat may have another `wait` or encoding.
  const idempotency =
    key === undefined
      ? undefined
      : { key, fingerprint: fingerprint(JSON.stringify([to, content, payload.toString('base64')])) }
  // A copy, because a short buffer is a slice of a larger one, which the command would keep in memory.
  return {
    ...content,
    payload: new Uint8Array(payload),
    selection: selectionText(to),
    isSelection: to.devices === undefined,
    incomplete: [],
    isMissingDevices: false,
    idempotency,
  }
}

function senderText({ user, token, scope }: RequestSender = {}): string {
  if (user !== undefined) return `the user ${user}`
  if (token !== undefined) return `the token ${token}`
  return scope === undefined ? 'the host program' : `the token with the scope ${scope}`
}

function unlessRefused(outcome: Command | CommandRefusal): Command {
  if ('kind' in outcome) throw problemOf(outcome)
  return outcome
}

function problemOf({ kind, text }: CommandRefusal): AdminProblem {
  return kind === 'invalid' ? malformed(text) : new AdminProblem(409, kind, text)
}
