import type { CommandItem, RecipientItem, SentCommand } from '../api/commands.ts'
import { api, type ApiCall, type InputOf } from '../api/index.ts'
import type { ListPage } from '../api/pages.ts'
import { unlessMissing } from '../http/requests.ts'

/** The fields of the admin request that sends a command. The payload may also be bytes. */
export interface CommandOptions extends Omit<InputOf<typeof api.commands.send>, 'node' | 'payload'> {
  readonly payload: string | Uint8Array
}

export interface CommandMethods {
  /** Resolves when the command is on disk; with `wait`, when it has finished, the time is over, or the broker stops. */
  send(options: CommandOptions): Promise<SentCommand>
  /** The latest first. */
  list(options?: Omit<InputOf<typeof api.commands.list>, 'node'>): Promise<ListPage<CommandItem>>
  /** A command with its counts by state. Undefined: there is none. */
  show(id: string): Promise<CommandItem | undefined>
  /** The recipients of a command, with their states and answers. */
  devices(
    id: string,
    options?: Omit<InputOf<typeof api.commands.devices>, 'node' | 'id'>,
  ): Promise<ListPage<RecipientItem>>
  /** Sends the command to no further device. */
  cancel(id: string): Promise<CommandItem>
  /** Sends the command to no further device until `resume`. Rejects if a node may still send it. */
  pause(id: string): Promise<CommandItem>
  /** Continues a command that is paused or has stopped itself. */
  resume(id: string): Promise<CommandItem>
}

export function commandRequestOf({ payload, ...options }: CommandOptions): InputOf<typeof api.commands.send> {
  return payload instanceof Uint8Array
    ? { ...options, payload: Buffer.from(payload).toString('base64'), encoding: 'base64' }
    : { ...options, payload }
}

export function commandMethods(call: ApiCall): CommandMethods {
  return {
    send: (options) => call(api.commands.send, commandRequestOf(options)),
    list: (options = {}) => call(api.commands.list, options),
    show: (id) => unlessMissing(call(api.commands.show, { id })),
    devices: (id, options) => call(api.commands.devices, { ...options, id }),
    cancel: (id) => call(api.commands.cancel, { id }),
    pause: (id) => call(api.commands.pause, { id }),
    resume: (id) => call(api.commands.resume, { id }),
  }
}
