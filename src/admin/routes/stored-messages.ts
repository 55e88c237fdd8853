import {
  deadLetterContract,
  type DeadLetterItem,
  delayedContract,
  type Affected,
  type AffectedDelayed,
  type DelayedItem,
  type ReplayedLetters,
} from '../api/stored-messages.ts'
import type { ListPage } from '../api/pages.ts'
import { retainedContract } from '../api/retained.ts'
import { timeText } from '../../base/platform/host.ts'
import { parsePublisher } from '../../clients/access/authorization/stored-publisher.ts'
import { clientIdOf } from '../../sessions/client-key.ts'
import { contentOf } from '../messages/messages.ts'
import { selectPage } from '../pages.ts'
import { AdminProblem, missing } from '../http/problem.ts'
import type { RetainedAdmin } from '../messages/retained.ts'
import { bind, type Route } from '../http/route.ts'
import { DeadLetterAdmin, type DeadLetterServices } from '../stored/dead-letter-admin.ts'
import { delayedSelector } from '../stored/delayed-selector.ts'
import { removeSelected } from '../stored/selection.ts'
import { sumOfTotals } from '../stored/waiting-letters.ts'
import { previewWithdrawal } from '../stored/withdrawal-preview.ts'
import type { AdminServices } from '../services.ts'

/** Retained messages. */
export function retainedRoutes(retained: RetainedAdmin): readonly Route[] {
  return bind(retainedContract, {
    get: ({ query }) => retained.get(query.topic, query.tenant, query.payload),
    set: ({ query, body }) => retained.set(query.topic, query.tenant, body),
    delete: ({ query }) => retained.remove(query.topic, query.tenant),
    list: ({ query }) => retained.list(query, query, query.payload),
    deleteAll: ({ query }) => retained.removeAll(query, query),
  })
}

/** Deliveries that were lost. An id belongs to one node, so name it with `node`. @param node the name of this one */
export function deadLetterRoutes(services: DeadLetterServices, node: string): readonly Route[] {
  const letters = new DeadLetterAdmin(services, node)
  return bind(deadLetterContract, {
    list: {
      handle: ({ query }) => letters.list(query),
      withoutPayloads: (page: ListPage<DeadLetterItem>) => ({
        ...page,
        items: page.items.map(({ detail: _, ...item }) => item),
      }),
    },
    counts: { handle: () => letters.totals(), combine: sumOfTotals },
    show: ({ path }) => letters.show(path.id),
    delete: ({ path: { id } }) => {
      if (!services.deadLetters.remove(id)) throw missing('message', String(id))
      return { id }
    },
    publish: ({ path }) => letters.publish(path.id),
    replayAll: {
      handle: ({ body, call }) => letters.replayAll(body, body.toClient, call),
      combine: sumOfReplays,
    },
    deleteAll: {
      handle: ({ body }) => letters.removeAll(body),
      combine: sumOfAffected,
    },
  })
}

function notDelayed(id: number): AdminProblem {
  const detail = `the delayed message ${id} is not waiting: it may already have been published or deleted`
  return new AdminProblem(404, 'no-such-message', detail)
}

function sumOfAffected(answers: readonly Affected[]): Affected {
  return { messages: answers.reduce((sum, { messages }) => sum + messages, 0) }
}

function sumOfDelayed(answers: readonly AffectedDelayed[]): AffectedDelayed {
  const lostLetters = answers.reduce((sum, answer) => sum + (answer.lostLetters ?? 0), 0)
  return { ...sumOfAffected(answers), ...(lostLetters > 0 && { lostLetters }) }
}

function sumOfReplays(answers: readonly ReplayedLetters[]): ReplayedLetters {
  const remaining = answers.reduce((sum, answer) => sum + answer.remaining, 0)
  return { ...answers.find(({ problem }) => problem !== undefined), ...sumOfAffected(answers), remaining }
}

/** Messages that were published to `$delayed/SECONDS/TOPIC` and wait for their time. @param node the name of this one */
export function delayedRoutes(
  services: Pick<AdminServices, 'delayed' | 'deadLetters' | 'clock' | 'store'>,
  node: string,
): readonly Route[] {
  const { delayed } = services
  const itemOf = (id: number, dueSeconds: number): DelayedItem => {
    const { payloadBytes: bytes, topic, qos, retain } = delayed.describe(id) ?? {}
    const sender = parsePublisher(delayed.copyOf(id, true)?.annotation)
    const publisher = sender && { client: clientIdOf(sender.client), user: sender.username }
    return { id, node, dueAt: timeText(dueSeconds * 1000), topic, qos, retain, bytes, publisher }
  }
  return bind(delayedContract, {
    list: ({ query }) =>
      selectPage(
        delayed.scheduled(),
        query,
        { value: ({ dueSeconds }) => dueSeconds, id: ({ id }) => `${String(id).padStart(16, '0')} ${node}` },
        ({ id, dueSeconds }) => itemOf(id, dueSeconds),
      ),
    show: ({ path: { id } }) => {
      if (!delayed.has(id)) throw notDelayed(id)
      const item = itemOf(id, delayed.describe(id)?.dueSeconds ?? 0)
      const message = delayed.message(id)
      return { ...item, ...(message && contentOf(message)) }
    },
    delete: ({ path: { id } }) => {
      if (!delayed.remove(id)) throw notDelayed(id)
      return { id }
    },
    deleteAll: {
      handle: ({ body }) => {
        const selects = delayedSelector(services, body)
        if (body.dryRun && body.user !== undefined) return previewWithdrawal(services, selects)
        return removeSelected(services, delayed, selects, body.dryRun)
      },
      combine: sumOfDelayed,
    },
  })
}
