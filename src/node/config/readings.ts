import { type Document, isMap, isPair, isScalar, isSeq, type Scalar } from 'yaml'
import type { z } from 'zod'
import { numberText } from '../../base/platform/text/typed-yaml.ts'
import { fileSchema, type FileConfig, schemaOfKey } from './schema.ts'
import { isSecretName } from './secrets.ts'
import type { KeyPath } from './problem.ts'

// YAML selects the type of a value by its form. Here the key selects it: `007` is a name in `users`, and `"100"` is a
// number in `limits`.

/** Checks the values of a file. A value that its key refuses is replaced by its other reading, if the key accepts that. */
export function checkValues(
  values: unknown,
  nodeAt: (path: KeyPath) => unknown,
): { data: FileConfig | undefined; issues: z.core.$ZodIssue[] } {
  const replaced = new Map<string, { readonly before: unknown; isRestored: boolean }>()
  // Some checks run only when others have passed, so there are several rounds. Each value changes at most twice.
  for (;;) {
    const result = fileSchema.safeParse(values)
    const issues = result.error?.issues.flatMap(innerIssues) ?? []
    let hasChanged = false
    for (const [key, path] of new Map(issues.map(({ path }) => [JSON.stringify(path), path]))) {
      const known = replaced.get(key)
      const node = nodeAt(path)
      if (!isScalar(node) || known?.isRestored || path.length === 0 || isSecretName(path.join('.'))) continue
      const value = known ? known.before : otherReading(node)
      if (value === undefined) continue
      replaced.set(key, { before: node.value, isRestored: known !== undefined })
      setValue(values, path, value)
      hasChanged = true
    }
    if (!hasChanged) return { data: result.data, issues }
  }
}

/** The filter of a queue or stream has nested forms. Its mistakes are those in the form that has the type of the value. */
function innerIssues(issue: z.core.$ZodIssue): z.core.$ZodIssue[] {
  const [section, , key] = issue.path
  if (issue.code !== 'invalid_union' || key !== 'filter' || (section !== 'queues' && section !== 'streams'))
    return [issue]
  const form = issue.errors.find((issues) =>
    issues.some(({ code, path }) => code !== 'invalid_type' || path.length > 0),
  )
  return form?.flatMap((inner) => innerIssues({ ...inner, path: [...issue.path, ...inner.path] })) ?? [issue]
}

/** Finds numbers like `10.000`, which is ten thousand in many languages. */
export function* ambiguousNumbers(document: Document, values: unknown): Generator<[KeyPath, message: string], void> {
  for (const [path, text] of unusualNumbers(document.contents, [])) {
    if (typeof valueAt(values, path) !== 'number' || !thousands.test(text)) continue
    const whole = Number(text.replace('.', ''))
    const schema = schemaOfKey(path)
    // Only expressions also take booleans.
    if (whole > (schema.maximum ?? Infinity) || JSON.stringify(schema.anyOf ?? '').includes('"boolean"')) continue
    const decimal = text.endsWith('0') ? Number(text) : `${text}0`
    yield [path, `${text} can mean ${Number(text)} or ${whole}: write ${decimal} or ${whole}`]
  }
}

/** Headers take any value as text, so `1.10` must not become `1.1`. */
export function keepHeaderTexts(document: Document, values: unknown): void {
  for (const section of ['outputs', 'connectors'])
    for (const [path, text] of unusualNumbers(document.get(section, true), [section]))
      if (path.at(-2) === 'headers') setValue(values, path, text)
}

export function valueAt(values: unknown, path: KeyPath): unknown {
  // A single text may stand for a list.
  return path.reduce<unknown>(
    (value, key) =>
      typeof value === 'string' && key === 0 ? value : (value as Record<PropertyKey, unknown> | null)?.[key],
    values,
  )
}

const thousands = /^[1-9]\d{0,2}\.\d{3}$/

function otherReading(node: Scalar): unknown {
  const { value } = node
  if (typeof value !== 'string') return numberText(node)
  if (value === 'true' || value === 'false') return value === 'true'
  return /^-?\d+(\.\d+)?$/.test(value) && !thousands.test(value) ? Number(value) : undefined
}

function setValue(values: unknown, path: KeyPath, value: unknown): void {
  Reflect.set(Object(valueAt(values, path.slice(0, -1))) as object, path.at(-1)!, value)
}

/** Numbers that are not written as plain integers. */
function* unusualNumbers(node: unknown, path: KeyPath): Generator<[KeyPath, string], void> {
  if (isMap(node) || isSeq(node))
    for (const [at, item] of node.items.entries())
      yield* isPair(item)
        ? unusualNumbers(item.value, [...path, String(item.key)])
        : unusualNumbers(item, [...path, at])
  const text = isScalar(node) ? numberText(node) : undefined
  if (text !== undefined && !/^[1-9]\d{0,14}$/.test(text)) yield [path, text]
}
