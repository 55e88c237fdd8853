import type { AlarmNames } from '../api/status.ts'
import { internalQueues, internalSessionText } from '../../sessions/stored/stored-sessions.ts'
import { isAboutDeadLetters } from '../../base/message/dead-letter-topic.ts'
import { alarmEventPrefix } from '../../base/message/event-topic.ts'
import type { Message } from '../../base/message/message.ts'
import { isDestinationKey, outputOfAddress } from '../../destinations/address.ts'
import { TenantTopicPrefix } from '../../mqtt/tenant-topic-prefix.ts'
import { clientIdOf, tenantOf } from '../../sessions/client-key.ts'
import { endsCleanSession, type LosingSubscriber, type MessageLoss } from '../../sessions/ledger.ts'
import type { LossOfKind } from '../../sessions/losses.ts'
import type { AdminServices } from '../services.ts'
import { type AlarmCause, clientNames, namesText, shortened } from './alarm.ts'
import type { WatchedNode } from './alarms.ts'
import { Increases, RecentEvents } from './recent.ts'
import type { AlarmRemedy } from './remedy.ts'
import { plural } from '../../base/util/quantities.ts'

const checkDisk =
  'check the disk (smartctl, dmesg); the damaged data is in the quarantine subdirectory of the data directory'

/** Undefined: the publisher, the subscriber or an operator has asked for it, so it raises no alarm. */
const remedies: Readonly<
  Record<MessageLoss, AlarmRemedy | undefined> & Record<LossOfKind<'lasting-shortage'>, AlarmRemedy>
> = {
  // These two are deliveries with QoS 0.
  offline: undefined,
  congested: undefined,
  expired: undefined,
  purged: undefined,
  'not-allowed':
    'the ACL rules no longer allow them, and they were not kept as dead letters: if that is a mistake, correct the rules ' +
    'and publish them again',
  'queue-full': ({ client }) =>
    'reconnect or speed up the client, raise the limit shown by godwit events --type limit, or delete its session ' +
    `(godwit sessions rm ${client})`,
  'too-large': "raise the client's Maximum Packet Size, or publish smaller messages",
  'refused-by-client': 'the client responded with an error code: see its log',
  'output-rejected': 'an output could not convert it, or its target rejected it: see godwit dlq show',
  'session-ended':
    'unless the session was deleted on purpose or removed at a limit, make the client connect without Clean Start and with a longer session ' +
    'expiry (at most limits.sessionExpirySeconds)',
  damaged: checkDisk,
  'dead-letters-full':
    'new dead letters have replaced old ones: replay or remove some (godwit dlq ls), or raise deadLetters.messages and limits.deadLetterBytes',
  'too-many-attempts': "check the consumers' logs for the cause, or raise ackSeconds or maxDeliveries",
}
const fullQueueRemedy = "add consumers, raise the queue's maxMessages and maxBytes, or set its overflow to reject"
const shareRemedy = "consume or delete the queue's messages, or raise the limit named in the alarm"
const abandonedRemedy = 'nobody had read the queue: raise its x-expires'
const deniedRemedy =
  'MQTT 3 cannot report a denial: allow the topic and use godwit dlq replay --reason publish-denied, ' +
  'or correct the client and use godwit dlq rm --reason publish-denied'
const largeDeniedRemedy = 'MQTT 3 cannot report a denial: allow the topic, or correct the client'
const revokedRemedy: AlarmRemedy = ({ client }) =>
  'the ACL rules no longer allow them: correct the rules and use godwit dlq replay --reason not-allowed, ' +
  `or delete the session (godwit sessions rm ${client}) and use godwit dlq rm --reason not-allowed`
const mismatchRemedy = 'give all nodes the same ACL rules and users, and reload them'
const mismatchReplayRemedy = `${mismatchRemedy}; then use godwit dlq replay --reason not-allowed, or godwit dlq rm if the denial was intended`
/** An output that reads a stream has no buffer to which a dead letter could return. */
const rewindRemedy: AlarmRemedy = ({ output }) =>
  `list them with godwit dlq ls --output ${output}, fix the cause, resend the messages with godwit outputs rewind ${output}, ` +
  'and then use godwit dlq rm'

const lossEventTopics = new Set(['dropped', 'dead-letters', 'overtaken'].map((kind) => alarmEventPrefix + kind))

/** The last part of a dead letter's time, in which it raises an alarm again. */
const expiringPart = 1 / 4

/** Alarms for dropped messages and dead letters. A message that is not lost costs nothing here. */
export class LossAlarms {
  readonly #node: WatchedNode
  readonly #deadLetters: AdminServices['deadLetters']
  readonly #increases = new Increases()
  readonly #dropped = new RecentEvents((count) => ({
    alarm: 'dropped',
    text: `${plural(count, 'acknowledged message')} dropped for other recipients`,
    remedy: 'list them with godwit events --type dropped',
  }))
  readonly #letters = new RecentEvents((count) => {
    const waiting = this.#deadLetters.waiting()
    if (waiting === 0) return undefined
    const text = `${plural(count, 'new dead letter')} for other recipients, ${waiting} waiting in total`
    return { alarm: 'dead-letters', text, remedy: replayRemedy() }
  })

  constructor(node: WatchedNode, { ledger, deadLetters }: Pick<AdminServices, 'ledger' | 'deadLetters'>) {
    this.#node = node
    this.#deadLetters = deadLetters
    ledger.onLoss = (loss, subscriber, message, share) => this.#lost(loss, subscriber, message, share)
    deadLetters.onLetter = (loss, key, isOfSource, message) => {
      if (!reportsLoss(message)) this.#deadLetter(loss, key, isOfSource)
    }
    deadLetters.onDenied = (key, message, source) => this.#denied(key, message, source)
    deadLetters.onExpired = () => this.#dropped.add('expired letters', 1, expiredLetters)
    if (node.cluster) node.cluster.forwarding.ledger.onLoss = (loss, { clientId }) => this.#notForwarded(loss, clientId)
    // The ledger counts only the damage that is found after the start.
    const damaged = node.store?.().lostCopies ?? 0
    this.#dropped.add('start', damaged, dropped('damaged', {}, checkDisk, 'clients named in the log'))
  }

  *problems(nowMs: number): Generator<AlarmCause> {
    const forwarding = this.#node.cluster?.forwarding
    if (forwarding) {
      const remedy = 'use persistent sessions for shared subscription members, or use a queue'
      const describe = dropped('unserved', {}, remedy, 'shared subscriptions without a member')
      this.#dropped.add('unserved', this.#increases.of(forwarding, forwarding.unserved), describe)
    }
    // First, because it also removes the letters that have expired.
    yield* this.#expiringLetters()
    yield* this.#dropped.problems(nowMs)
    yield* this.#letters.problems(nowMs)
  }

  *#expiringLetters(): Generator<AlarmCause> {
    const seconds = this.#deadLetters.secondsToExpiry()
    if (seconds === undefined || seconds > this.#deadLetters.lifetimeSeconds * expiringPart) return
    const hours = Math.max(1, Math.ceil(seconds / 3600))
    const time = hours > 48 ? plural(Math.ceil(hours / 24), 'day') : plural(hours, 'hour')
    const text = `the oldest dead letter will be deleted within ${time}, ${this.#deadLetters.waiting()} waiting in total`
    yield { alarm: 'dead-letters', reason: 'expiring', text, remedy: replayRemedy() }
  }

  #lost(loss: MessageLoss, subscriber: LosingSubscriber, message: Message | undefined, share?: string): void {
    const key = subscriber.clientId
    if (message !== undefined && (message.qos === 0 || reportsLoss(message))) return
    const mismatch = this.#mismatchOf(loss)
    // A reader has skipped the message, which stays in its stream.
    if (loss === 'not-allowed' && message === undefined && mismatch === undefined) return
    // Only a notification is withheld, and its dead letter is stored.
    if (loss === 'not-allowed' && message !== undefined && isAboutDeadLetters(message.topic.shown)) return
    const usual = (isDestinationKey(key) ? destinationRemedy(loss, message, share) : undefined) ?? remedies[loss]
    const remedy = mismatch === undefined ? usual : mismatchRemedy
    if (remedy === undefined || endsCleanSession(loss, subscriber)) return
    // This has the alarm `overtaken`, with the name of the output.
    const isOfOutput = isDestinationKey(key) && outputOfAddress(clientIdOf(key)) !== undefined
    if (isOfOutput && loss === 'queue-full') return
    const id = `${loss} ${share ?? ''} ${key}`
    if (this.#dropped.repeat(id, 1)) return
    const internal = internalSessionText(key)
    if (internal !== undefined) this.#dropped.begin(id, 1, dropped(loss, {}, remedy, shortened(internal)))
    else if (isDestinationKey(key))
      this.#dropped.begin(id, 1, withDetail(dropped(loss, { source: clientIdOf(key) }, remedy), share ?? mismatch))
    else this.#dropped.begin(id, 1, withDetail(dropped(loss, clientNames(key), remedy), mismatch))
  }

  #mismatchOf(loss: string): string | undefined {
    return loss === 'not-allowed' ? this.#deadLetters.rulesMismatch() : undefined
  }

  /** @param key the name of a node, or the internal session of its queue */
  #notForwarded(loss: MessageLoss, key: string): void {
    // `offline` concerns only sessions that end with their connection. Their clients usually get the message on another node.
    if (loss === 'expired' || loss === 'offline') return
    if (loss === 'queue-full' && key.startsWith(internalQueues.orphans.prefix)) {
      const node = key.slice(internalQueues.orphans.prefix.length)
      const remedy = 'free disk space, or raise cluster.handoffMessages and cluster.handoffBytes'
      return this.#dropped.add(`lost ${node}`, 1, dropped(loss, { node }, remedy, `the lost sessions of node ${node}`))
    }
    const { prefix } = internalQueues.toNode
    const node = key.startsWith(prefix) ? key.slice(prefix.length, key.lastIndexOf('/')) : key
    const remedy =
      loss === 'session-ended'
        ? 'the node was removed with messages waiting for it; godwit cluster drain removes a node without loss'
        : loss === 'queue-full'
          ? 'start the node or repair its link, or raise cluster.handoffMessages and cluster.handoffBytes'
          : (remedies[loss] ?? 'see godwit cluster status')
    this.#dropped.add(`node ${loss} ${node}`, 1, dropped(loss, { node }, remedy))
  }

  #deadLetter(reason: string, key: string, isOfSource: boolean): void {
    const mismatch = this.#mismatchOf(reason)
    const id = `${reason} ${isOfSource} ${mismatch !== undefined} ${key}`
    if (this.#letters.repeat(id, 1)) return
    const names = isOfSource ? consumerNames(key) : clientNames(key)
    this.#letters.begin(id, 1, (count) => {
      const waiting = this.#waitingFor(key, isOfSource)
      if (waiting === 0) return undefined
      return {
        alarm: 'dead-letters',
        reason,
        names,
        remedy: mismatch === undefined ? this.#letterRemedy(reason, names) : mismatchReplayRemedy,
        text: `${plural(count, 'new dead letter')} for ${namesText(names)} (${reason}), ${waiting} waiting${mismatch === undefined ? '' : `: ${mismatch}`}`,
      }
    })
  }

  /** @param source of its letter; undefined: it has none */
  #denied(key: string, { topic }: Message, source: string | undefined): void {
    const events = source === undefined ? this.#dropped : this.#letters
    const id = `publish-denied ${key}`
    if (events.repeat(id, 1)) return
    const names = clientNames(key)
    const cause = { reason: 'publish-denied', names }
    const first = shortened(topic.shown)
    events.begin(id, 1, (count) => {
      const text = `${plural(count, 'acknowledged message')} from ${namesText(names)} denied (publish-denied), the first to ${first}`
      if (source === undefined)
        return { ...cause, alarm: 'dropped', remedy: largeDeniedRemedy, text: `${text}; too large for a dead letter` }
      const waiting = this.#deadLetters.counts().ofSource(source)
      if (waiting === 0) return undefined
      const kept = `${plural(waiting, 'dead letter')} of its user waiting`
      return { ...cause, alarm: 'dead-letters', remedy: deniedRemedy, text: `${text}; ${kept}` }
    })
  }

  #letterRemedy(reason: string, names: AlarmNames): AlarmRemedy {
    if (reason === 'not-allowed' && names.client !== undefined) return revokedRemedy
    const output = outputOfAddress(names.source ?? '')
    if (output !== undefined && this.#node.outputs.configured.get(output)?.stream !== undefined) return rewindRemedy
    return replayRemedy(names)
  }

  #waitingFor(key: string, isOfSource: boolean): number {
    const counts = this.#deadLetters.counts()
    if (isOfSource) return counts.ofSource(key)
    const tenant = tenantOf(key)
    return counts.ofClient(clientIdOf(key), tenant === undefined ? undefined : new TenantTopicPrefix(tenant).text)
  }
}

function replayRemedy({ source }: AlarmNames = {}): AlarmRemedy {
  const kind = (['queue', 'stream', 'output'] as const).find((one) => source?.startsWith(`$${one}/`))
  return (values) =>
    `list them with godwit dlq ls${kind ? ` --${kind} ${values[kind]}` : ''}, fix the cause, and then use godwit dlq replay or godwit dlq rm`
}

/** The loss of such an event raises no alarm, because the event of that alarm would be lost too, and so on. */
function reportsLoss({ topic }: Message): boolean {
  return lossEventTopics.has(topic.name)
}

function destinationRemedy(
  loss: MessageLoss,
  message: Message | undefined,
  share: string | undefined,
): string | undefined {
  if (loss === 'queue-full') return share === undefined ? fullQueueRemedy : shareRemedy
  // The queue has expired, not the message.
  return loss === 'expired' && message === undefined ? abandonedRemedy : undefined
}

function expiredLetters(count: number): AlarmCause {
  return {
    alarm: 'dropped',
    reason: 'expired',
    remedy: 'replay or remove dead letters in time (godwit dlq ls), or raise deadLetters.days',
    text: `${plural(count, 'dead letter')} expired without being replayed`,
  }
}

function dropped(reason: string, names: AlarmNames, remedy: AlarmRemedy, recipient = namesText(names)) {
  return (count: number): AlarmCause => ({
    alarm: 'dropped',
    reason,
    names,
    remedy,
    text: `${plural(count, 'acknowledged message')} dropped for ${recipient} (${reason})`,
  })
}

function withDetail(describe: (count: number) => AlarmCause, detail: string | undefined) {
  return (count: number): AlarmCause => {
    const cause = describe(count)
    return detail === undefined ? cause : { ...cause, text: `${cause.text}: ${detail}` }
  }
}

/** @param address of a queue, or `$share/GROUP/ADDRESS` */
function consumerNames(address: string): AlarmNames {
  const [, group, source = address] = /^\$share\/([^/]*)\/(.*)$/s.exec(address) ?? []
  return { ...(group !== undefined && { group: shortened(group) }), source }
}
