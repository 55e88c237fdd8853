import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { parseAst } from 'rolldown/parseAst'
import { Visitor } from 'rolldown/utils'
import { expect, test } from 'vitest'
import { clauses, rowsOf } from './covering.ts'

// `cover.tsv` lists the test for each clause of the standards, and these tests compare it with the sources. `COVER=write npx vitest run
// test/conformance/cover.test.ts` adds rows for newly covered clauses; it removes none.

interface Claim {
  readonly file: string
  readonly title: string
  readonly clauses: readonly string[]
}

const folder = new URL('.', import.meta.url)
const claims = readdirSync(folder)
  .filter((file) => file.endsWith('.test.ts'))
  .flatMap((file) => claimsOf(file, readFileSync(new URL(file, folder), 'utf8')))
if (process.env.COVER === 'write') write()

const rows = rowsOf('cover.tsv')
const uncovered = new Map(rowsOf('uncovered.tsv').map(([clause, reason]) => [clause!, reason!]))
const claimed = new Set(claims.flatMap((claim) => claim.clauses))

test('every clause that binds a server has a row, or a reason why not', () => {
  const held = new Set(rows.map(([clause]) => clause))
  const binding = [...clauses].filter(([, bindsServer]) => bindsServer).map(([clause]) => clause)
  expect(binding.filter((clause) => !held.has(clause) && !uncovered.has(clause))).toEqual([])
})

test('every row names a test that is there and names the clause', () => {
  const wrongRows = rows.filter(
    ([clause, file, title]) =>
      !claims.some((claim) => claim.file === file && claim.title === title && claim.clauses.includes(clause!)),
  )
  expect(wrongRows).toEqual([])
})

test('a clause has one row at most, and a row names a clause of a standard', () => {
  const ids = rows.map(([clause]) => clause!)
  expect(ids.filter((id, at) => ids.indexOf(id) !== at || !clauses.has(id))).toEqual([])
})

test('what counts as impossible to cover exists, has a reason, and is covered nowhere', () => {
  const wrong = [...uncovered].filter(([clause, reason]) => !clauses.has(clause) || !reason || claimed.has(clause))
  expect(wrong).toEqual([])
})

/** Finds the calls of `covers` in a source file. @throws when their arguments are not literals */
function claimsOf(file: string, source: string): Claim[] {
  const found: Claim[] = []
  new Visitor({
    CallExpression({ callee, arguments: [claimed, title], start }) {
      if (callee.type !== 'Identifier' || callee.name !== 'covers') return
      const elements = claimed?.type === 'ArrayExpression' ? claimed.elements : []
      const ids = elements.map((element) => (element?.type === 'Literal' ? element.value : undefined))
      if (
        (title?.type !== 'Literal' && title?.type !== 'TemplateLiteral') ||
        !ids.every((id) => typeof id === 'string')
      )
        throw new Error(`${file}:${source.slice(0, start).split('\n').length}: covers() wants literals`)
      // The source text, which includes the names in `${…}`.
      found.push({ file, title: source.slice(title.start + 1, title.end - 1), clauses: ids })
    },
  }).visit(parseAst(source, { lang: 'ts' }))
  return found
}

function write(): void {
  const byClause = new Map(rowsOf('cover.tsv').map((row) => [row[0]!, row]))
  for (const [clause, bindsServer] of clauses) {
    const claim = claims.find((candidate) => candidate.clauses.includes(clause))
    if (bindsServer && claim && !byClause.has(clause)) byClause.set(clause, [clause, claim.file, claim.title])
  }
  const order = [...clauses.keys()]
  const sorted = [...byClause.values()].sort((a, b) => order.indexOf(a[0]!) - order.indexOf(b[0]!))
  const lines = [['clause', 'file', 'title'], ...sorted].map((row) => row.join('\t'))
  writeFileSync(new URL('cover.tsv', folder), `${lines.join('\n')}\n`)
}
