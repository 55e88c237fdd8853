import type { BanItem, LoopItem } from '../api/bans.ts'
import { api, type ApiCall, type InputOf } from '../api/index.ts'
import type { ListPage } from '../api/pages.ts'

export interface BanMethods {
  /** The newest first. */
  list(options?: InputOf<typeof api.bans.list>): Promise<ListPage<BanItem>>
  /** Disconnects and refuses the clients that match all given fields, on all nodes. */
  add(ban: InputOf<typeof api.bans.add>): Promise<BanItem>
  /** Removes the bans that have the given fields. */
  delete(target: InputOf<typeof api.bans.delete>): Promise<{ readonly removed: number }>
  /** Clients that have reconnected in a loop in the last ten minutes. */
  loops(options?: InputOf<typeof api.bans.loops>): Promise<ListPage<LoopItem>>
}

export function banMethods(call: ApiCall): BanMethods {
  return {
    list: (options = {}) => call(api.bans.list, options),
    add: (ban) => call(api.bans.add, ban),
    delete: (target) => call(api.bans.delete, target),
    loops: (options = {}) => call(api.bans.loops, options),
  }
}
