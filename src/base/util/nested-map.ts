/** Sets a value in a map of maps, or deletes it if it is undefined. An inner map exists only while it has a value. */
export function setNested<Outer, Inner, Value>(
  maps: Map<Outer, Map<Inner, Value>>,
  outer: Outer,
  inner: Inner,
  value: NoInfer<Value> | undefined,
): void {
  if (value !== undefined) return void maps.getOrInsertComputed(outer, () => new Map()).set(inner, value)
  const map = maps.get(outer)
  if (map?.delete(inner) && map.size === 0) maps.delete(outer)
}
