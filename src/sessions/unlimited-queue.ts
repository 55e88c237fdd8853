/** The limits that the admin API reports where only memory and disk space limit a queue: the highest values of the configuration. */
export const unlimitedQueue = { queueMessages: 1e9, queueBytes: 2 ** 40 } as const
