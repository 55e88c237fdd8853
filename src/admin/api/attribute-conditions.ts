// The syntax of `where` for devices, which the broker, the commands and the dashboard read.

/** Such as `site=north` or `firmware<1.10`. */
export interface AttributeCondition {
  readonly name: string
  readonly operator: '=' | '!=' | '<' | '<=' | '>' | '>='
  /** A bound, or a pattern. The empty pattern matches a missing attribute. */
  readonly value: string
}

export function conditionTexts(where: string): string[] {
  return (where.match(/(\\[\\,]|[^,])+/g) ?? []).map((text) => text.replace(/\\([\\,])/g, '$1'))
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

/** Says how the bounds are read that have another order as a version than as a decimal number. */
export function boundWarnings(where = ''): string[] {
  return conditionTexts(where).flatMap((text) => {
    const { name, operator = '=', value = '' } = parseCondition(text) ?? {}
    if (!/[<>]/.test(operator) || !/^\d+\.0*[1-9]\d*$/.test(value)) return []
    const withPrefix = (prefix: string): string => `${name}${operator}${prefix}${value}`
    return (
      `${withPrefix('')} compares versions, in which 1.9 is below 1.10; ` +
      `write ${withPrefix('+')} for decimal numbers, or ${withPrefix('v')} for versions without this warning`
    )
  })
}
