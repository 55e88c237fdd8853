// A target has a `text`, and `isMet(own, reference)`. The reference is the figures of the baseline, or of the contender named in `of`.

export function rateAtLeast(factor) {
  return { text: `rate ≥ ${factor}×`, isMet: (own, baseline) => own.rate >= factor * baseline.rate }
}

export function cpuAtMost(factor) {
  return { text: `CPU ≤ ${factor}×`, isMet: (own, baseline) => own.cpuUs <= factor * baseline.cpuUs }
}
