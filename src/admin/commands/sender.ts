import type { CommandPreview, CommandRequest, SentCommand } from '../api/commands.ts'
import { type DeviceLimit, limitKey } from '../api/device-limit.ts'
import type { Command, CommandDraft, CommandRefusal } from '../../fleet/commands/command.ts'
import type { NewRecipients } from '../../fleet/commands/recipient-names.ts'
import { commandLimits } from '../../fleet/commands/states.ts'
import { topicFor } from '../../fleet/commands/topic-template.ts'
import type { Device } from '../../fleet/devices/device.ts'
import { fingerprint } from '../../base/platform/fingerprint.ts'
import { inSlices, serial } from '../../base/util/steps.ts'
import type { RequestSender } from '../cluster/across-nodes.ts'
import { untilStored } from '../full-disk.ts'
import { AdminProblem, malformed } from '../http/problem.ts'
import type { RequestWaits } from '../http/waits.ts'
import { payloadOf } from '../messages/messages.ts'
import { storeFull } from '../messages/publishing.ts'
import type { CommandAdmin, CommandServices } from './command-admin.ts'
import { Continuation, isContinuation } from './continuation.ts'
import { ForbiddenTopics, type RuleServices } from './forbidden-topics.ts'
import { checkName } from './names.ts'
import { selectDevices, type SelectionParts, selectionText } from './selection.ts'
import { checkSettings, type SettledRequest, withInheritedSettings } from './settings.ts'
import { SharedGateways } from './shared-gateways.ts'
import { holdWarnings } from './warnings.ts'

interface SenderParts extends CommandServices, SelectionParts, RuleServices {
  readonly admin: CommandAdmin
  readonly waits: RequestWaits
}

interface Acceptance {
  readonly command: Command
  readonly repeated: boolean
  readonly warnings: readonly string[]
}

interface Drafted extends SettledRequest {
  readonly limit: DeviceLimit | undefined
  readonly draft: CommandDraft
}

interface Selected {
  /** With what the selection has found out. */
  readonly draft: CommandDraft
  readonly recipients: NewRecipients
  readonly continuation: Continuation
  readonly warnings: readonly string[]
}

const defaultExpiresSeconds = 86_400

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
  readonly #continuations = serial()

  constructor(parts: SenderParts) {
    this.#parts = parts
  }

  /** @throws AdminProblem; only with the code `not-stored` has a command been sent */
  async send(request: CommandRequest, sender?: RequestSender): Promise<SentCommand> {
    const { commands, admin, waits } = this.#parts
    const { wait } = request
    if (wait) waits.checkRoom()
    const accepted = await this.#inOrder(request, async () => {
      const drafted = this.#draft(request, sender)
      return this.#repeatOf(drafted.draft) ?? this.#create(drafted)
    })
    const { command, repeated } = accepted
    await this.#untilConfirmed(command)
    const warnings = [...accepted.warnings]
    if (wait === undefined) {
      warnings.push(...(await admin.orderWarnings(command)))
      return { ...admin.show(command), repeated, warnings }
    }
    await waits.until(wait, (done) => commands.whenFinished(command, done))
    // The counts are read first, so that a finished command lists no open recipient.
    const shown = await admin.showWithOtherIds(command)
    const { items } = await admin.devices(command, firstRecipients)
    return { ...shown, repeated, warnings: [...warnings, ...(shown.warnings ?? [])], devices: [...items] }
  }

  /** @throws AdminProblem as `send` does, but not for an empty selection */
  preview(request: CommandRequest, sender?: RequestSender): Promise<CommandPreview> {
    return this.#inOrder(request, async () => this.#preview(this.#draft(request, sender)))
  }

  /** @throws AdminProblem */
  #draft(given: CommandRequest, sender: RequestSender | undefined): Drafted {
    const limit = sender?.limit
    const owner = limit && limitKey(limit)
    const settled = withInheritedSettings(given, this.#parts.commands, owner)
    const idempotency = idempotencyOf(given, owner)
    return { ...settled, limit, draft: { ...draftOf(settled.request), sender: senderText(sender), owner, idempotency } }
  }

  async #preview(drafted: Drafted): Promise<CommandPreview> {
    const { commands, clock } = this.#parts
    const { draft } = drafted
    const earlier = this.#repeatOf(draft)?.command
    if (earlier) {
      const doubts = { incomplete: [...earlier.incomplete], isMissingDevices: earlier.isMissingDevices }
      return { total: earlier.size, connected: 0, example: null, warnings: [], ...doubts, repeats: earlier.id }
    }
    this.#checkNode()
    let connected = 0
    let example: CommandPreview['example'] = null
    const visit = ({ id, user, client, isConnected }: Device): void => {
      if (isConnected) connected++
      if (example !== null && example.id <= id) return
      // The client id of a user that has never connected is not known yet.
      const resulting = topicFor(draft.topic, user, client ?? '%c', id)
      if (resulting !== undefined) example = { id, topic: resulting }
    }
    const selected = await this.#select(drafted, visit)
    const { recipients, draft: complete } = selected
    const total = recipients.size
    const obstacle =
      total > 0 ? await inSlices(commands.submissions.checkRecipients(complete, recipients), clock) : undefined
    if (obstacle) throw problemOf(obstacle)
    const held = await inSlices(commands.holds.ofDraft(draft.topic, recipients), clock)
    const warnings = [...selected.warnings, ...holdWarnings(held)]
    const { incomplete, isMissingDevices } = complete
    return { total, connected, example, incomplete: [...incomplete], isMissingDevices, warnings }
  }

  /** @throws AdminProblem when the draft is refused */
  #repeatOf(draft: CommandDraft): Acceptance | undefined {
    const earlier = this.#parts.commands.submissions.check(draft)
    if (earlier === undefined) checkName(this.#parts.commands, draft)
    return earlier && { command: unlessRefused(earlier), repeated: true, warnings: [] }
  }

  /** A continuation must see the earlier ones, also those that another node has accepted. */
  #inOrder<T>({ to }: CommandRequest, work: () => Promise<T>): Promise<T> {
    if (!isContinuation(to)) return work()
    return this.#continuations(async () => {
      await new Promise<void>((resolve) => this.#parts.commands.whenCaughtUp(resolve))
      return work()
    })
  }

  /** @throws AdminProblem */
  #checkNode(): void {
    const { store, waits } = this.#parts
    if (waits.isClosed) throw new AdminProblem(503, 'stopping', 'the node is stopping, so nothing was sent')
    if (store.full) throw storeFull(store)
  }

  async #select(drafted: Drafted, visit?: (device: Device) => void): Promise<Selected> {
    const { commands, clock, scans } = this.#parts
    const { draft, request, limit } = drafted
    checkSettings(request)
    const continuation = await inSlices(Continuation.of(commands, request, draft.owner), clock)
    const recipients = commands.submissions.newRecipients()
    const forbidden = new ForbiddenTopics(this.#parts, draft.topic)
    const gateways = limit && new SharedGateways(this.#parts, limit)
    const add = (device: Device): void => {
      recipients.add(device)
      forbidden.check(device)
      gateways?.add(device)
      visit?.(device)
    }
    const doubts = await selectDevices({ clock, scans: scans.within(limit) }, request.to, add, continuation)
    await gateways?.check(draft)
    const warnings = [...forbidden.warnings, ...continuation.warnings, ...drafted.warnings]
    const selection = selectionText(request.to, continuation.description)
    return { draft: { ...draft, selection, ...doubts, ...continuation.links }, recipients, continuation, warnings }
  }

  async #create(drafted: Drafted): Promise<Acceptance> {
    // Checked before the scan, because the list of devices lacks those that have connected since.
    this.#checkNode()
    const scan = this.#select(drafted)
    // A fault of the selection does not count if an overlapping request with the same key has been accepted.
    await scan.catch(() => {})
    return this.#inTurn(async () => this.#repeatOf(drafted.draft) ?? scan.then((selected) => this.#accept(selected)))
  }

  async #accept({ draft, recipients, continuation, warnings }: Selected): Promise<Acceptance> {
    const { commands, clock } = this.#parts
    if (recipients.size === 0) {
      const isOnlyFailed = draft.failedIn !== undefined && draft.remainingIn === undefined
      const hint = isOnlyFailed ? ['For the devices to which it was not sent, use --remaining-in (remainingIn).'] : []
      const detail = [
        `to: no device matches ${draft.selection}`,
        [...continuation.skipped, ...draft.incomplete, ...hint].join(' '),
      ]
      throw new AdminProblem(409, 'no-recipients', detail.filter(Boolean).join('. '))
    }
    this.#checkNode()
    continuation.check()
    const beganMs = Math.floor(clock.wall())
    const command = unlessRefused(await inSlices(commands.submissions.accept(draft, recipients), clock))
    // An earlier command with the same key can arrive from another node between two slices.
    const repeated = command.createdMs < beganMs
    if (!repeated) continuation.takeOver()
    return { command, repeated, warnings }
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
function draftOf(request: CommandRequest): Omit<CommandDraft, 'idempotency'> {
  const { to } = request
  const payload = payloadOf(request)
  if (payload.length > commandLimits.payloadBytes) {
    const detail = `payload: ${payload.length} bytes exceeds the command limit of ${commandLimits.payloadBytes}`
    throw new AdminProblem(400, 'too-large', detail)
  }
  // A copy, because a short buffer is a slice of a larger one, which the command would keep in memory.
  return {
    ...contentOf(request),
    payload: new Uint8Array(payload),
    selection: selectionText(to),
    isSelection: to.devices === undefined,
    incomplete: [],
    isMissingDevices: false,
  }
}

/** Stored fingerprints depend on the order of these fields. */
function contentOf(request: CommandRequest) {
  const { answerTopic } = request
  const failures = request.stopAfterFailures?.toString()
  const stopAfter =
    failures === undefined ? undefined : { amount: parseFloat(failures), isPercent: failures.endsWith('%') }
  return {
    name: request.name,
    topic: request.topic,
    expiresSeconds: request.expires ?? defaultExpiresSeconds,
    expectsAnswer: request.answer || answerTopic !== undefined,
    answerTopic,
    devicesPerMinute: request.devicesPerMinute,
    answerIf: request.answerIf,
    succeedsIf: request.succeedsIf,
    failsIf: request.failsIf,
    stopAfter,
    answerWithinSeconds: request.answerWithin,
    maxInProgress: request.maxInProgress,
  }
}

/** @param request without inherited settings, because a repeat may come when the broker has forgotten the original */
function idempotencyOf(request: CommandRequest, owner: string | undefined): CommandDraft['idempotency'] {
  const { to, idempotencyKey: key } = request
  if (key === undefined) return undefined
  // The schema has put the fields of `to` into a fixed order. A repeat may have another `wait` or encoding.
  const text = JSON.stringify([to, contentOf(request), payloadOf(request).toString('base64')])
  // Each device limit has its own keys, because a repeat returns the command.
  return { key: owner === undefined ? key : `${fingerprint(owner)} ${key}`, fingerprint: fingerprint(text) }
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
