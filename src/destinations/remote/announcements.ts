/** Keeps the value that `node` has announced for `key`. 0 withdraws it. */
export function recordAnnouncement<Value>(
  map: Map<string, Map<string, Value>>,
  key: string,
  node: string,
  value: NoInfer<Value> | 0,
): void {
  const byNode = map.get(key) ?? new Map<string, Value>()
  if (value === 0) byNode.delete(node)
  else byNode.set(node, value)
  if (byNode.size === 0) map.delete(key)
  else map.set(key, byNode)
}
