/** A sample of the text format of Prometheus. */
export interface Sample {
  readonly name: string
  readonly labels: Readonly<Record<string, string>>
  readonly value: number
}

/** Parses the answer to `GET /metrics`. */
export function samplesOf(text: string): readonly Sample[] {
  return text.split('\n').flatMap(sampleOf)
}

function sampleOf(line: string): Sample[] {
  const [, name, labels = '', value] = /^(\w+)(?:\{(.*)\})? (\S+)$/.exec(line) ?? []
  if (name === undefined) return []
  const pairs = [...labels.matchAll(/(\w+)="((?:[^"\\]|\\.)*)"/g)].map(
    ([, key, text]) => [key!, text!.replace(/\\(.)/g, (_, next: string) => (next === 'n' ? '\n' : next))] as const,
  )
  return [{ name, labels: Object.fromEntries(pairs), value: Number(value!.replace('Inf', 'Infinity')) }]
}
