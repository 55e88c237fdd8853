import type { SqlDialect } from './connection.ts'

/** Texts, quoted names and comments are matched too, so that a `$2a$` or `?` within them does not count. */
const tokens = {
  postgres:
    /\bE'(?:[^'\\]|\\.|'')*'|'[^']*'|"[^"]*"|--[^\n]*|\/\*.*?\*\/|(\$(?:[a-z_]\w*)?\$).*?\1|[a-z_][\w$]*|\$\d+/gis,
  mysql: /'(?:[^'\\]|\\.)*'|"(?:[^"\\]|\\.)*"|`[^`]*`|(?:--\s|#)[^\n]*|\/\*.*?\*\/|\?/gs,
}

/** The numbers of the parameters that a query uses, in ascending order. */
export function parametersOf(dialect: SqlDialect, query: string): number[] {
  const found = query.match(tokens[dialect]) ?? []
  if (dialect === 'mysql') return found.filter((token) => token === '?').map((_, at) => at + 1)
  const numbers = found.filter((token) => /^\$\d+$/.test(token)).map((token) => Number(token.slice(1)))
  return [...new Set(numbers)].sort((a, b) => a - b)
}

/** A MySQL query that compares its first parameter byte by byte. Unlike another collation, a binary string keeps the index usable. */
export function withBinaryParameter(query: string): string {
  const first = query.matchAll(tokens.mysql).find(([token]) => token === '?')
  return first ? `${query.slice(0, first.index)}cast(? as binary)${query.slice(first.index + 1)}` : query
}
