interface StoredCopy {
  readonly arrivalMs: number
  readonly subscriptionIds?: readonly number[] | undefined
}

/** When a message arrived in a queue or stream. A record of format 4 has no field for this time, and stores it as a subscription id. */
export function arrivalOfCopy({ subscriptionIds, arrivalMs }: StoredCopy): number {
  return subscriptionIds?.[0] ?? arrivalMs
}
