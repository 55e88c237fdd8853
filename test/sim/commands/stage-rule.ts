/** What decides the sizes of the stages. Infinity: the sender has set no such limit. */
export interface StageLimits {
  readonly failureLimit: number
  readonly maxInProgress: number
}

/**
 * The stage that follows a number of devices: the first has the size of the failure limit, and each next one is twice as large.
 * @param restarts the numbers of reached devices at which a resume has begun again with a first stage
 * @returns the number of devices in all earlier stages, and that number including this stage
 */
export function stageAfter(
  { failureLimit, maxInProgress }: StageLimits,
  devices: number,
  restarts: readonly number[] = [],
): [start: number, end: number] {
  let start = Math.max(0, ...restarts.filter((at) => at <= devices))
  for (let size = failureLimit; ; size *= 2) {
    const end = start + Math.min(size, maxInProgress)
    if (devices < end) return [start, Math.min(end, ...restarts.filter((at) => at > devices))]
    start = end
  }
}
