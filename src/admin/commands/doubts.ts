import type { CommandDraft } from '../../fleet/commands/command.ts'
import type { Device, ListGap } from '../../fleet/devices/device.ts'
import { GapTexts, quotedName } from '../devices/gaps.ts'
import { plural } from '../../base/util/quantities.ts'

export type SelectionDoubts = Pick<CommandDraft, 'incomplete' | 'isMissingDevices'>

/** The devices of one kind in a selection. */
class Examples {
  count = 0
  first: Device | undefined = undefined

  add(device: Device): void {
    this.first ??= device
    this.count++
  }

  /** For example `"pump" and 2 further devices`. */
  get text(): string {
    const others = this.count > 1 ? ` and ${plural(this.count - 1, 'further device')}` : ''
    return quotedName(this.first!.id) + others
  }
}

/** Collects the reasons why the recipients of a command may not be the devices that its sender means. */
export class Doubts {
  readonly #gaps = new GapTexts()
  readonly #assumed = new Examples()
  readonly #replaced = new Examples()
  readonly #ofList: string[] = []
  readonly #isSelection: boolean
  #isMissingDevices = false

  /** @param isSelection false: the sender has named each recipient, and so has said that it is one device */
  constructor(isSelection: boolean) {
    this.#isSelection = isSelection
  }

  selected(device: Device): void {
    if (device.naming === 'assumed' && this.#isSelection) this.#assumed.add(device)
    // One example is enough, and each costs some lookups.
    else if (this.#replaced.count === 0 && device.hasOtherIds) this.#replaced.add(device)
  }

  /** Clients that have only published take no commands. One that has left may only have been watching. */
  gap(gap: ListGap): void {
    if (gap.connected === 0 && !gap.hasSubscribers) return
    this.#gaps.add(gap)
    this.#isMissingDevices ||= gap.connected > 1 || gap.most > 1
  }

  /** The whole list may lack devices. @param why without a full stop */
  ofList(why: string): void {
    this.#ofList.push(why)
  }

  get result(): SelectionDoubts {
    const incomplete = this.#gaps.sentences('selection')
    if (this.#ofList.length > 0) incomplete.push(`The selection may be incomplete: ${this.#ofList.join(', and ')}.`)
    const ids = [
      this.#assumed.count > 0 &&
        `No client ID is known for ${this.#assumed.text}, so only the user's first client receives the command. ` +
          'A client with a generated or empty client ID leaves it unconfirmed.',
      this.#replaced.count > 0 && otherIdsText(this.#replaced.first!),
    ].filter(Boolean)
    const remedies = [identifyByRemedy, 'If the user has several devices, give each a fixed client ID.']
    if (this.#replaced.count > 0) remedies.push(resendRemedy)
    if (ids.length > 0) incomplete.push([...ids, ...remedies].join(' '))
    return { incomplete, isMissingDevices: this.#isMissingDevices }
  }
}

const identifyByRemedy = 'If a user has one device, set devices.identifyBy: user.'
/** Only for a replaced id. Other recipients get the first command, and would run it twice. */
const resendRemedy = 'Then send the command again to the devices with other IDs.'

const otherIds = 'its user connects with other IDs'

function otherIdsText({ id }: Device): string {
  return `The command is waiting for the client ID ${quotedName(id)}, but ${otherIds} or none.`
}

/** Adds to the sentences of a command that this recipient `hasOtherIds`, unless they say that of one already. */
export function withOtherIds(incomplete: readonly string[], device: Device): string[] {
  const isSaid = incomplete.some((sentence) => sentence.includes(otherIds))
  return isSaid ? [...incomplete] : [...incomplete, `${otherIdsText(device)} ${identifyByRemedy} ${resendRemedy}`]
}
