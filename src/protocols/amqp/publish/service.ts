import { handler, type Handler } from '../api.ts'
import type { AmqpChannel } from '../channel.ts'
import { methods } from '../wire/methods.ts'

/** Confirms and transactions. `basic.publish` goes from the channel straight to its `ChannelPublisher`. */
export function publishHandlers(): Handler[] {
  return [
    handler(methods.confirmSelect, ({ noWait }, channel) => {
      channel.publisher.selectConfirms()
      if (!noWait) channel.send(methods.confirmSelectOk, {})
    }),
    handler(methods.txSelect, (_, channel) => {
      channel.publisher.selectTransactions()
      channel.send(methods.txSelectOk, {})
    }),
    handler(methods.txCommit, (_, channel) => commit(channel)),
    handler(methods.txRollback, (_, channel) => {
      channel.publisher.transaction.rollback()
      channel.consumers.deliveries.rollback()
      channel.send(methods.txRollbackOk, {})
    }),
  ]
}

/** The acknowledgements come last, so that a crash can repeat a job, but cannot lose its result. */
function commit(channel: AmqpChannel): void {
  const { transaction } = channel.publisher
  channel.ask<void>(
    (answer) => transaction.commit(answer),
    () =>
      channel.ask<void>(
        (answer) => channel.consumers.deliveries.commit(() => answer()),
        () => channel.send(methods.txCommitOk, {}),
      ),
  )
}
