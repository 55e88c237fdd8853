import assert from 'node:assert/strict'
import type { FleetBroker } from '../../../../src/fleet/fleet-broker.ts'
import type { Command, CommandDraft, CommandRefusal } from '../../../../src/fleet/commands/command.ts'
import type { NewRecipients } from '../../../../src/fleet/commands/recipient-names.ts'
import type { Device } from '../../../../src/fleet/devices/device.ts'
import { finish } from '../../../../src/base/util/steps.ts'

/** A device that has been connected, and is not now. */
export function sleeping(id: string, more: Partial<Device> = {}): Device {
  return { id, user: id, tenant: undefined, client: id, isConnected: false, ...more } as Device
}

export function fleet(size: number): Device[] {
  return Array.from({ length: size }, (_, at) => sleeping(`pump-${at}`))
}

export function draftOf(more: Partial<CommandDraft> = {}): CommandDraft {
  return {
    topic: 'devices/%c/set',
    payload: Buffer.from('off'),
    expiresSeconds: 60,
    expectsAnswer: false,
    answerTopic: undefined,
    devicesPerMinute: undefined,
    selection: 'some',
    incomplete: [],
    isMissingDevices: false,
    idempotency: undefined,
    ...more,
  }
}

export function setOf({ commands }: FleetBroker, devices: readonly Device[]): NewRecipients {
  const recipients = commands.submissions.newRecipients()
  for (const device of devices) recipients.add(device)
  return recipients
}

export function offer(
  broker: FleetBroker,
  devices: readonly Device[],
  more?: Partial<CommandDraft>,
): Command | CommandRefusal {
  return finish(broker.commands.submissions.accept(draftOf(more), setOf(broker, devices)))
}

export function send(broker: FleetBroker, devices: readonly Device[], more?: Partial<CommandDraft>): Command {
  const result = offer(broker, devices, more)
  assert('id' in result, JSON.stringify(result))
  return result
}

/** Each recipient as `state reason result`. Empty: the broker does not have the command. */
export function shown({ commands }: FleetBroker, command: Command): string[] {
  const lines: string[] = []
  finish(commands.visit(command, (_, { state, reason, result }) => lines.push(`${state} ${reason ?? '-'} ${result}`)))
  return lines
}
