import { type AnswerOf, api, type ApiCall, type InputOf } from '../../api/index.ts'
import type { ListPage } from '../../api/pages.ts'
import type { DeadLetterItem, DelayedItem } from '../../api/stored-messages.ts'
import type { PageOptions } from '../methods.ts'

type BulkMethod<Route> = (selection: InputOf<Route>) => Promise<AnswerOf<Route>>

export interface DeadLetterMethods {
  /** The latest first. With filters, follow `next` also after a short or empty page. */
  list(options?: InputOf<typeof api.deadLetters.list>): Promise<ListPage<DeadLetterItem>>
  /** Sends the selected letters again, and removes them. Those that cannot be sent are counted in `remaining`. */
  readonly replay: BulkMethod<typeof api.deadLetters.replayAll>
  readonly delete: BulkMethod<typeof api.deadLetters.deleteAll>
}

export interface DelayedMethods {
  /** The next one first. */
  list(options?: PageOptions): Promise<ListPage<DelayedItem>>
  /** Cancels the selected messages. */
  readonly delete: BulkMethod<typeof api.delayed.deleteAll>
}

export function deadLetterMethods(call: ApiCall): DeadLetterMethods {
  return {
    list: (options = {}) => call(api.deadLetters.list, options),
    replay: (selection) => call(api.deadLetters.replayAll, selection),
    delete: (selection) => call(api.deadLetters.deleteAll, selection),
  }
}

export function delayedMethods(call: ApiCall): DelayedMethods {
  return {
    list: (options = {}) => call(api.delayed.list, options),
    delete: (selection) => call(api.delayed.deleteAll, selection),
  }
}
