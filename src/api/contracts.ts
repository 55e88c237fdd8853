// The schemas of each group of routes, by its name in `paths.ts`.
export { accessContract as access } from './access.ts'
export { banContract as bans } from './bans.ts'
export { clusterContract as cluster } from './cluster.ts'
export { configContract as config, logLevelContract as logLevel } from './configuration.ts'
export { deadLetterContract as deadLetters, delayedContract as delayed } from './stored-messages.ts'
export { deviceContract as devices } from './devices.ts'
export { diagnosticsContract as diagnostics } from './diagnostics.ts'
export { eventContract as events } from './events.ts'
export { healthContract as health } from './health.ts'
export { historyContract as history } from './history.ts'
export { liveContract as live } from './dashboard.ts'
export { logInContract as logIn } from './dashboard.ts'
export { messageContract as messages } from './messages.ts'
export { outputContract as outputs } from './outputs.ts'
export { storedOutputContract as storedOutputs } from './stored-outputs.ts'
export { sessionQueueContract as sessionQueue } from './queue.ts'
export { replicaContract as replica } from './replica.ts'
export { retainedContract as retained } from './retained.ts'
export { sessionContract as sessions } from './sessions.ts'
export {
  partitionContract as partitions,
  streamContract as streams,
  workQueueContract as queues,
} from './destinations.ts'
export { metricsContract as metrics, statsContract as stats } from './stats.ts'
export { subscriptionContract as subscriptions } from './subscriptions.ts'
export { topicContract as topics } from './topics.ts'
export { traceContract as traces } from './events.ts'
