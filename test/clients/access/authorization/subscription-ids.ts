const shared: string[] = []

export function idOf(filter: string): number {
  if (!shared.includes(filter)) shared.push(filter)
  return shared.indexOf(filter) + 1
}

export function filterOf(id: number): string {
  return shared[id - 1]!
}
