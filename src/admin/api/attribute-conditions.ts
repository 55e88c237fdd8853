// The syntax of `where` for devices, which the broker, the commands and the dashboard read.

/** Such as `site=north` or `firmware<v1.10`. */
export interface AttributeCondition {
  readonly name: string
  readonly operator: '=' | '!=' | '<' | '<=' | '>' | '>='
  /** A bound, or a pattern. The empty pattern matches a missing attribute. */
  readonly value: string
}

export function conditionTexts(where: string): string[] {
  return (where.match(/(\\[\\,]|[^,])+/g) ?? []).map((text) => text.replace(/\\([\\,])/g, '$1'))
}

/** The `where` that selects one value. */
export function equalsCondition(name: string, value: string): string {
  return `${name}=${value}`.replace(/[\\,]/g, '\\$&')
}

/** The name before `=` or `!=` may contain `<` and `>`. Undefined: the text is no condition. */
export function parseCondition(text: string): AttributeCondition | undefined {
  const found = /[!<>]?=/.exec(text) ?? /[<>]/.exec(text)
  if (found === null) return undefined
  const operator = found[0] as AttributeCondition['operator']
  const name = text.slice(0, found.index).trim()
  const value = text.slice(found.index + operator.length)
  // `firmware~=1.2` would ask for an attribute `firmware~`, and match nothing.
  if (name === '' || /[<>~]$/.test(name) || value.startsWith('=')) return undefined
  // In `a>1 and a<3`, the second comparison would be read as a part of the version.
  if (/[<>]/.test(operator) && /[<>=]/.test(name + value)) return undefined
  return { name, operator, value: value.trim() }
}

/** Why a bound cannot be used: 3.12 is above 3.5 as a version, and below it as a number. Undefined: it has only one meaning. */
export function ambiguityOf({ name, operator, value }: AttributeCondition): string | undefined {
  if (!/[<>]/.test(operator) || !/^\d+\.\d+(e[+-]?\d+)?$/i.test(value)) return undefined
  const withPrefix = (prefix: string): string => `${name}${operator}${prefix}${value}`
  return `${withPrefix('')} is ambiguous: write ${withPrefix('+')} to compare decimal numbers, or ${withPrefix('v')} to compare versions`
}
