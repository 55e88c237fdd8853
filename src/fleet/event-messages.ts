import { isUtf8 } from 'node:buffer'
import type { CommandAnswer } from './commands/command.ts'
import type { CommandEvent } from './commands/outcome-writer.ts'
import { causeOf, shownResultOf, statusOf } from './commands/outcomes.ts'
import type { DesiredStatus } from './devices/desired-status.ts'
import type { Device, DeviceName } from './devices/device.ts'
import type { DeviceEvent } from './devices/events.ts'
import { Message } from '../base/message/message.ts'
import { originAbout } from '../base/message/origin.ts'
import type { TopicTable } from '../base/message/topic.ts'
import { sessionKey } from '../sessions/client-key.ts'
import { eventTopic } from '../broker/presence/event.ts'

/** The message which says that a device has become silent, or is active again. */
export function deviceEventMessage(event: DeviceEvent, device: Device, topics: TopicTable, wallMs: number): Message {
  const { id, user, groups, state, isConnected, lastMessageMs, attributes } = device
  const unknownUntilMs = event === 'silent' ? device.unknownUntilMs() : undefined
  const text = JSON.stringify({
    event,
    id,
    user: user ?? null,
    groups,
    state,
    connected: isConnected,
    gateway: device.gateway?.client,
    lastMessage: lastMessageMs === undefined ? null : new Date(lastMessageMs).toISOString(),
    unknownUntil: unknownUntilMs && new Date(unknownUntilMs).toISOString(),
    attributes: Object.fromEntries(attributes),
    time: new Date(wallMs).toISOString(),
  })
  return eventMessage(event, device, text, topics)
}

/** The message which says how a command has ended for one device. */
export function commandEventMessage({ command, name, progress, answer }: CommandEvent, topics: TopicTable): Message {
  const { id, user } = name
  const text = JSON.stringify({
    event: 'command',
    command: command.id,
    id,
    user: user ?? null,
    status: statusOf(progress),
    state: progress.state,
    result: shownResultOf(progress),
    reason: causeOf(progress) ?? null,
    answer: answer ? answerFields(answer) : null,
    time: new Date(progress.atMs).toISOString(),
  })
  return eventMessage('command', name, text, topics)
}

/** The message which says that a device has drifted from its desired values, is stuck, or is in sync again. */
export function desiredEventMessage(
  name: DeviceName,
  status: DesiredStatus,
  topics: TopicTable,
  wallMs: number,
): Message {
  const { state, reason, values } = status
  const text = JSON.stringify({
    event: 'desired',
    id: name.id,
    user: name.user ?? null,
    state,
    reason: reason ?? null,
    desired: Object.fromEntries(values.map((value) => [value.name, value.desired])),
    reported: Object.fromEntries(values.map((value) => [value.name, value.reported ?? null])),
    time: new Date(wallMs).toISOString(),
  })
  return eventMessage('desired', name, text, topics)
}

function eventMessage(
  event: DeviceEvent | 'command' | 'desired',
  name: DeviceName,
  text: string,
  topics: TopicTable,
): Message {
  const topic = topics.named(eventTopic(event, sessionKey(name.tenant, undefined, name.id)))
  const message = new Message(topic, 1, false, Buffer.from(text))
  message.origin = originAbout(name.user ?? '')
  return message
}

function answerFields({ payload, isCut }: CommandAnswer): object {
  const encoding = isUtf8(payload) ? 'utf8' : 'base64'
  return { payload: Buffer.from(payload).toString(encoding), encoding, isCut }
}
