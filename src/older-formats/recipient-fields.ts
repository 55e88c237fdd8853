// A record of format 4 has no fields for the arrival time and the annotation of a recipient, and uses other ones.

interface StoredCopy {
  readonly arrivalMs: number
  readonly annotation?: string | undefined
  readonly subscriptionIds?: readonly number[] | undefined
  readonly shared?: string | undefined
}

/** For a message of a queue or stream. Format 4 has the time as a subscription id. */
export function arrivalOfCopy({ subscriptionIds, arrivalMs }: StoredCopy): number {
  return subscriptionIds?.[0] ?? arrivalMs
}

/** For a message of an internal queue. Format 4 has the annotation as the name of a shared subscription. */
export function annotationOfCopy({ annotation, shared }: StoredCopy): string | undefined {
  return annotation ?? shared
}
