// A record of format 4 has no fields for the arrival time and the note of a recipient, and uses other ones.

interface StoredCopy {
  readonly arrivalMs: number
  readonly note?: string | undefined
  readonly subscriptionIds?: readonly number[] | undefined
  readonly shared?: string | undefined
}

/** For a message of a queue or stream. Format 4 has the time as a subscription id. */
export function arrivalOfCopy({ subscriptionIds, arrivalMs }: StoredCopy): number {
  return subscriptionIds?.[0] ?? arrivalMs
}

/** For a message of an internal queue. Format 4 has the note as the name of a shared subscription. */
export function noteOfCopy({ note, shared }: StoredCopy): string | undefined {
  return note ?? shared
}
