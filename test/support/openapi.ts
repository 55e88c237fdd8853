/** The OpenAPI document of a broker, with each reference replaced by what it names. @throws for one that names nothing */
export async function resolvedOpenApi(url: string): Promise<unknown> {
  const document: unknown = await (await fetch(`${url}/v1/openapi.json`)).json()
  const resolved = (value: unknown): unknown => {
    if (typeof value !== 'object' || value === null) return value
    if (Array.isArray(value)) return value.map(resolved)
    const { $ref, ...own } = value as { $ref?: string }
    const named = $ref
      ?.split('/')
      .slice(1)
      .reduce((parent, key) => (parent as Record<string, unknown>)[key], document)
    if ($ref !== undefined && named === undefined) throw new Error(`${$ref} does not exist`)
    const fields = Object.entries({ ...(named as object), ...own })
    return Object.fromEntries(fields.map(([name, field]) => [name, resolved(field)]))
  }
  return resolved(document)
}
