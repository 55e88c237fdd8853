interface StoredCopy {
  readonly annotation?: string | undefined
  readonly shared?: string | undefined
}

/** The annotation of a message in an internal queue. A record of format 4 stores it as the name of a shared subscription. */
export function annotationOfCopy({ annotation, shared }: StoredCopy): string | undefined {
  return annotation ?? shared
}
