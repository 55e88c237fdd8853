// Counts, sizes and durations for people, in the CLI, the dashboard and the broker's messages.

export function countText(count: number): string {
  return count.toLocaleString('en-US')
}

/** `1 message`, `2,000 messages`. */
export function plural(count: number, one: string, more = `${one}s`): string {
  return `${countText(count)} ${count === 1 ? one : more}`
}

/** `512 B`, `12.4 MiB`. */
export function bytesText(bytes: number): string {
  if (bytes < 1024) return `${Number(bytes.toFixed(1))} B`
  const power = Math.min(4, Math.floor(Math.log2(bytes) / 10))
  return `${(bytes / 1024 ** power).toFixed(1)} ${['KiB', 'MiB', 'GiB', 'TiB'][power - 1]!}`
}

const timeUnits = [
  [86_400, 'd'],
  [3600, 'h'],
  [60, 'min'],
] as const

/** `90 s`, `12 min`, `5 h`, `30 d`, rounded down. */
export function durationText(seconds: number): string {
  const [size, unit] = timeUnits.find(([size]) => seconds >= 2 * size) ?? [1, 's']
  return `${Math.floor(seconds / size)} ${unit}`
}
