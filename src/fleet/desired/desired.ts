import { BackgroundWork } from '../../base/util/background-work.ts'
import { type Steps, visitInSteps } from '../../base/util/steps.ts'
import type { MqttClient } from '../../clients/connections/mqtt-client.ts'
import { ChannelKind } from '../../coordination/port/channel.ts'
import { LargeTableSync } from '../../coordination/tables/large-tables.ts'
import { nameOfClient } from '../devices/connections.ts'
import type { Device } from '../devices/device.ts'
import type { Devices } from '../devices/devices.ts'
import { deviceKey, nameOf } from '../devices/keys.ts'
import type { ReportedValues } from '../devices/readings.ts'
import type { DesiredMessage, DeviceSettings } from '../devices/settings.ts'
import { Agreement } from './agreement.ts'
import { Attempts, isUnconfirmed } from './attempts.ts'
import { Reconciler, type ReconcilerParts } from './reconciler.ts'
import { Rollouts } from './rollouts.ts'
import { trialNameOf } from './rows.ts'
import type { SenderParts } from './sender.ts'
import type { DesiredReason, DesiredStatus } from '../devices/desired-status.ts'
import { statusOf } from './status.ts'
import { Survey, type SurveyResult } from './survey.ts'
import { DesiredValues } from './values.ts'

type DesiredParts = SenderParts & Pick<ReconcilerParts, 'announce'> & { readonly devices: Devices }

/** A slice is short, because the messages that it sends cause reports and acknowledgements in a later turn. */
const slice = { ms: 1, steps: 128 } as const
const pullPauseMs = 1000
const reviewPause = { leastMs: 1000, perRowMs: 0.2 } as const

/** Desired state: builds its parts, and tells them what has changed. See the README of this group. */
export class Desired {
  readonly values: DesiredValues
  readonly attempts: Attempts
  readonly agreement: Agreement
  readonly rollouts: Rollouts
  readonly #parts: DesiredParts
  readonly #reconciler: Reconciler
  readonly #survey: Survey
  readonly #work: BackgroundWork
  #sync: LargeTableSync | undefined = undefined
  /** A message is configured, and a value is set. */
  #isActive = false
  #isOutdated = true
  /** By attribute: the values of all selections. */
  #selected = new Map<string, Set<string>>()
  #review: Steps<void> | undefined = undefined
  #reviewAtMs = 0
  #rulesVersion = 0
  #hadMajority = true

  constructor(parts: DesiredParts, settings: DeviceSettings | undefined) {
    const { clock, devices } = (this.#parts = parts)
    const values = (this.values = new DesiredValues(parts))
    const attempts = (this.attempts = new Attempts(parts))
    const agreement = (this.agreement = new Agreement({
      ...parts,
      values,
      push: () => this.#sync?.push(),
      hasRowsOf: (node) => this.#sync?.hasRowsOf(node) === true,
      admit: (change, keys) => this.rollouts.admit(change, keys),
    }))
    const rollouts = (this.rollouts = new Rollouts({ ...parts, values, attempts, agreement, live: devices.live }))
    const wake = (): void => this.#work.wake()
    this.#reconciler = new Reconciler({ ...parts, values, attempts, agreement, rollouts, wake })
    this.#survey = new Survey({
      clock,
      devices,
      found: (key) => this.#reconciler.add(key),
      ended: (result, isCurrent) => this.#surveyEnded(result, isCurrent),
    })
    this.#work = new BackgroundWork(clock, slice, () => this.#step())
    this.#listen()
    this.configure(settings)
  }

  /** An estimate of the memory that desired state takes. */
  get bytes(): number {
    return this.values.bytes + this.attempts.bytes
  }

  get messages(): readonly DesiredMessage[] {
    return this.#reconciler.messages
  }

  get lastSurvey(): SurveyResult {
    return this.#survey.last
  }

  /** The messages that this node has sent. */
  get sent(): number {
    return this.#reconciler.sender.sent
  }

  configure(settings: DeviceSettings | undefined): void {
    this.#reconciler.messages = settings?.desired ?? []
    this.#isOutdated = true
  }

  /** Keeps the tables equal to those of the other nodes. Call it before the cluster is restored. */
  share(): void {
    const { cluster, clock } = this.#parts
    const sync = (this.#sync = new LargeTableSync([this.values.rows, this.attempts.rows], cluster, clock, {
      kind: ChannelKind.desired,
      pullPauseMs,
      accepts: (key, row) => (key[0] === 'd' ? this.attempts : this.values).accepts(key, row),
    }))
    let targets: readonly string[] = []
    cluster.onDrain({
      handOver: (nodes) => void (targets = nodes),
      left: () => Number(this.values.rows.size > 0 && !targets.some((node) => sync.isCopiedBy(node))),
      describe: () => ['desired values that no other node has copied'],
    })
  }

  /** Whether a device was sent a message with one of these attributes, and has not reported its values. */
  isUnconfirmed(device: Device, names: readonly string[]): boolean {
    if (this.attempts.rows.size === 0) return false
    const attempts = this.attempts.get(deviceKey(device))
    return this.messages.some(({ name, attributes }) => {
      const attempt = attempts.get(name)
      return attempt !== undefined && isUnconfirmed(attempt) && attributes.some((one) => names.includes(one))
    })
  }

  /** A backup lacks the later changes, so its values would undo them on every device. */
  pauseAfterRestore(): void {
    if (!this.values.isEmpty) this.values.setPaused(true)
  }

  /** Calls `then` when all changes so far are durable here, and the reachable nodes have applied them or had some time for it. */
  whenStored(then: () => void): void {
    this.#parts.store.whenDurable(this.values.rows.lsn, () => (this.#sync ? this.#sync.whenApplied(then) : then()))
  }

  /** A client has received CONNACK or SUBACK. */
  ready(client: MqttClient): void {
    if (this.#isOutdated) this.#update()
    if (!this.#isActive || client.session!.subscriptions.size === 0) return
    this.#addClient(client, false)
    if (this.#parts.devices.live.isGateway(client)) this.#survey.gatewayChanged()
  }

  wake(client: MqttClient): void {
    this.#reconciler.sender.wake(client)
  }

  holds(client: MqttClient, packetId: number): boolean {
    return this.#reconciler.sender.holds(client, packetId)
  }

  acknowledged(client: MqttClient, packetId: number, reason: number): void {
    const receipt = this.#reconciler.sender.acknowledged(client, packetId)
    if (receipt) this.#reconciler.ended(receipt, reason >= 0x80 ? 'refused-by-device' : 'no-report')
  }

  /** Call it when a connection ends. */
  remove(client: MqttClient): void {
    for (const receipt of this.#reconciler.sender.remove(client)) this.#reconciler.ended(receipt, 'no-acknowledgement')
  }

  tick(nowMs: number): void {
    const { sessions, devices } = this.#parts
    this.agreement.tick()
    if (devices.isStopped || (this.values.rows.size === 0 && this.attempts.rows.size === 0)) return
    const { hasMajority } = this.agreement
    const mayProceed = sessions.rulesVersion !== this.#rulesVersion || (hasMajority && !this.#hadMajority)
    if (mayProceed && this.#survey.last.drifted > 0) this.#survey.request('gateway')
    if (mayProceed) this.#survey.request('routine')
    this.#rulesVersion = sessions.rulesVersion
    this.#hadMajority = hasMajority
    if (nowMs >= this.#reviewAtMs) this.#review ??= this.#reviewAll()
    this.#reconciler.confirm()
    this.#work.run()
  }

  stop(): void {
    this.#work.stop()
    this.#sync?.push()
    this.#sync?.stop()
  }

  #listen(): void {
    const { devices, collections } = this.#parts
    const survey = this.#survey
    devices.useDesired((device) => this.#statusOf(device))
    devices.readings.listener = {
      ofClient: (client) => this.#addClient(client, true),
      ofTopic: (key, routine) => {
        if (!routine || !this.#looksInSync(key, routine)) this.#reconciler.add(key, { isInformed: true })
      },
    }
    devices.reports.listeners.push((name) => {
      if (this.attempts.rows.size === 0) return
      const key = deviceKey(name)
      if (this.attempts.has(key)) this.#reconciler.add(key)
    })
    devices.live.onChange({
      device: (key) => {
        this.#reconciler.add(key)
        survey.request('routine')
      },
      user: (name) => survey.add(name),
    })
    devices.connections.keyListeners.push((client) => {
      if (!this.#isActive) return
      this.#reconciler.add(deviceKey(nameOfClient(client)))
      survey.gatewayChanged()
    })
    // The groups of a user can change.
    collections.of('stored-users').onChange((user) => void (this.#isActive && survey.add(user)))
    this.attempts.rows.onChange(({ row }) => void (row !== undefined && survey.request('routine')))
    this.values.rows.onChange(({ key, before, row }) => {
      if (key[0] === 't' && before === undefined && row !== undefined) this.#reconciler.add(trialNameOf(key).device)
      else if (key[0] === 'o' && this.#isActive && !this.values.isEmpty) survey.add(key.slice(1))
      else if (key[0] !== 't') this.#isOutdated = true
      this.#work.wake()
    })
  }

  #step(): boolean {
    if (this.#parts.devices.isStopped) return false
    if (this.#isOutdated) this.#update()
    if (this.rollouts.step() || this.#reconciler.step()) return true
    if (this.#review === undefined) return this.#isActive && this.#survey.step()
    if (this.#review.next().done) this.#review = undefined
    return true
  }

  /** Applies a change of the configuration, or of the values for selections. */
  #update(): void {
    const { messages, values } = this
    this.#isOutdated = false
    this.#isActive = messages.length > 0 && !values.isEmpty
    const watched = [...messages, ...values.rules].flatMap(({ attributes }) => attributes)
    this.#parts.devices.readings.watched = new Set(this.#isActive ? watched : [])
    this.#selected = new Map()
    for (const rule of values.rules)
      for (const [name, value] of rule.values) this.#selected.getOrInsert(name, new Set()).add(value)
    if (this.#isActive) this.#survey.request('now')
    else this.#survey.clear()
  }

  #addClient(client: MqttClient, isInformed: boolean): void {
    const key = this.#parts.devices.connections.deviceKeyOf(client)
    if (key !== undefined) this.#reconciler.add(key, { client, isInformed })
  }

  /** Saves reading the row. If the values are those of another selection, they have changed, and the row will show that. */
  #looksInSync(key: string, readings: ReportedValues): boolean {
    if (this.attempts.has(key) || this.values.rollouts.size > 0) return false
    const isSelected = readings.every(([name, value]) => this.#selected.get(name)?.has(value) !== false)
    return isSelected && this.values.ownChanges(nameOf(key).id).length === 0
  }

  #statusOf(device: Device): DesiredStatus | undefined {
    const { messages, values } = this
    if (messages.length === 0 || values.isEmpty) return undefined
    const key = deviceKey(device)
    const waitsFor = (): DesiredReason | undefined => {
      if (values.isPaused) return 'paused'
      if (!this.#hadMajority) return 'no-majority'
      return device.isConnected ? undefined : 'offline'
    }
    return statusOf(messages, device, values.wantedBy(device, key), this.attempts.get(key), waitsFor)
  }

  #surveyEnded({ awaited }: SurveyResult, isCurrent: boolean): void {
    for (const id of this.values.rollouts.keys()) {
      if (isCurrent && !awaited.has(id)) this.rollouts.finish(id)
      this.#survey.request('routine')
    }
  }

  /** The leader also closes the attempts that no report ends, such as those of removed values and devices. */
  *#reviewAll(): Steps<void> {
    const { rows } = this.attempts
    const { leads } = this.agreement
    yield* this.rollouts.review()
    if (rows.size > 0 && !this.#parts.store.full)
      yield* visitInSteps(rows, rows.size, ([key, row]) => {
        const age = this.attempts.ageOf(row)
        if (age === 'expired') rows.forget(key)
        else if (age === 'old' && leads && !this.#hasDrifted(key)) this.#reconciler.add(key, { isInformed: true })
      })
    const pauseMs = Math.max(reviewPause.leastMs, reviewPause.perRowMs * (rows.size + this.rollouts.size))
    this.#reviewAtMs = this.#parts.clock.now() + pauseMs
  }

  #hasDrifted(key: string): boolean {
    const state = this.#parts.devices.live.listed(key)?.desired?.state
    return state !== undefined && state !== 'in-sync'
  }
}
