import type { IConnectPacket, IPublishPacket, Packet } from 'mqtt-packet'
import { onTestFinished } from 'vitest'
import type { Affiliation } from '../../../../src/clients/access/identity.ts'
import { type Action, actions, compileRules } from '../../../../src/clients/access/rules/rules.ts'
import type { FleetBrokerOptions } from '../../../../src/fleet/fleet-broker.ts'
import type { Command, CommandDraft } from '../../../../src/fleet/commands/command.ts'
import { causeOf } from '../../../../src/fleet/commands/outcomes.ts'
import type { Device } from '../../../../src/fleet/devices/device.ts'
import type { DeviceSettings } from '../../../../src/fleet/devices/settings.ts'
import { finish } from '../../../../src/base/util/steps.ts'
import { listOf, Site } from '../../devices/kit.ts'
import type { InProcessClient } from '../../../support/in-process-broker.ts'
import { connectPacket } from '../../../support/raw.ts'

export const kept = { clean: false, properties: { sessionExpiryInterval: 3600 } }

/** A broker with the user `pump`, unless others are given. Its invariants are checked when the test ends. */
export class Plant extends Site {
  constructor(
    users: Record<string, Affiliation> = { pump: {} },
    settings: Partial<DeviceSettings> = {},
    options: Partial<FleetBrokerOptions> = {},
  ) {
    super(users, settings, options)
    onTestFinished(() => this.broker.checkInvariants())
  }

  /** Sends CONNECT, and leaves all packets to the test. */
  connect(more: Partial<IConnectPacket> = {}, version: 4 | 5 = 5): InProcessClient {
    return this.open(version).send(this.connectPacket(more, version))
  }

  connectPacket(more: Partial<IConnectPacket> = {}, version: 4 | 5 = 5): Packet {
    return connectPacket(version, { clientId: 'pump', username: 'pump', password: Buffer.from('right'), ...more })
  }

  /** Sends a command, by default on `set/%u` to the devices of the user `pump`. */
  command(
    payload: string,
    more: Partial<CommandDraft> = {},
    selects = ({ user }: Device): boolean => user === 'pump',
  ): Command {
    const { commands } = this.broker
    const recipients = commands.submissions.newRecipients()
    for (const device of listOf(this.broker)) if (selects(device)) recipients.add(device)
    const draft: CommandDraft = {
      topic: 'set/%u',
      payload: Buffer.from(payload),
      expiresSeconds: 86_400,
      expectsAnswer: more.answerTopic !== undefined,
      answerTopic: undefined,
      devicesPerMinute: undefined,
      selection: 'test',
      incomplete: [],
      isMissingDevices: false,
      idempotency: undefined,
      ...more,
    }
    const command = finish(commands.submissions.accept(draft, recipients))
    if ('kind' in command) throw new Error(command.text)
    this.runTurns()
    return command
  }

  /** The state of each recipient, with its reason or answer. */
  outcomes({ id }: Command): string[] {
    const { commands } = this.broker
    const command = commands.get(id)!
    const all: string[] = []
    finish(
      commands.visit(command, (_, progress, index) => {
        const [{ state }, reason] = [progress, causeOf(progress)]
        const answer = commands.answerOf({ command, index })
        all.push([state, answer && Buffer.from(answer.payload).toString(), reason].filter(Boolean).join(' '))
      }),
    )
    return all
  }

  /** Allows everything but this. */
  deny(action: Action, topic: string): void {
    const who = { everybody: true } as const
    const policy = compileRules([
      { effect: 'allow', who, actions, topics: ['#'] },
      { effect: 'deny', who, actions: [action], topics: [topic] },
    ])
    this.broker.replacePermissions({ ...this.broker.parts.permissions.policySet, policies: [policy] })
  }
}

export function messagesOf(client: InProcessClient): IPublishPacket[] {
  return client.takePackets().filter((packet) => packet.cmd === 'publish')
}

export function payloadsOf(client: InProcessClient): string[] {
  return messagesOf(client).map(({ payload }) => payload.toString())
}

export function puback(client: InProcessClient, message: IPublishPacket | undefined, reasonCode = 0): void {
  client.send({ cmd: 'puback', messageId: message!.messageId!, reasonCode })
}

/** Acknowledges what the client has got. @returns the payloads */
export function acknowledge(client: InProcessClient): string[] {
  return messagesOf(client).map((message) => (puback(client, message), message.payload.toString()))
}
