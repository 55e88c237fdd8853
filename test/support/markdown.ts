import { readdirSync, readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { parsers } from 'prettier/plugins/markdown'
import { root } from './program.ts'

interface Node {
  readonly type: string
  readonly children?: readonly Node[]
  readonly value?: string
  readonly url?: string
  readonly lang?: string | null
}

export interface Page {
  /** The path from the repository root, such as `docs/cli.md`. */
  readonly name: string
  /** Links to other files, relative to the repository root, with their fragment: `docs/cli.md#exit-codes`. */
  readonly links: readonly string[]
  /** The valid fragments of links to this page. */
  readonly anchors: ReadonlySet<string>
  readonly examples: readonly { readonly language: string; readonly text: string }[]
}

/** README.md and everything in docs/. */
export function pages(): readonly Page[] {
  const docs = readdirSync(join(root, 'docs'), { recursive: true, encoding: 'utf8' }).filter((name) =>
    name.endsWith('.md'),
  )
  return ['README.md', ...docs.map((name) => `docs/${name}`)].map(page)
}

/** The READMEs in src/, which describe the design of their folders. */
export function sourcePages(): readonly Page[] {
  return readdirSync(join(root, 'src'), { recursive: true, encoding: 'utf8' })
    .filter((name) => name.endsWith('.md'))
    .map((name) => page(`src/${name}`))
}

/** The pages in test/, scripts/ and bench/, which describe the tests and the build, and report measurements. */
export function testPages(): readonly Page[] {
  const reports = readdirSync(join(root, 'bench/reports')).map((name) => `bench/reports/${name}`)
  return ['test/README.md', 'scripts/README.md', 'bench/README.md', ...reports].map(page)
}

/** One Markdown file, by its path from the repository root. */
export function page(name: string): Page {
  const tree = parsers.markdown.parse(readFileSync(join(root, name), 'utf8'), {} as never) as Node
  const nodes = [...within(tree)]
  const urls = nodes.flatMap(({ url }) => (url === undefined || /^[a-z]+:/.test(url) ? [] : [url]))
  return {
    name,
    links: urls.map((url) => (url.startsWith('#') ? name + url : join(dirname(name), url))),
    anchors: anchorsOf(nodes.filter(({ type }) => type === 'heading')),
    examples: nodes.flatMap(({ type, lang, value = '' }) =>
      type === 'code' ? [{ language: lang ?? '', text: value }] : [],
    ),
  }
}

function* within(node: Node): Generator<Node> {
  yield node
  for (const child of node.children ?? []) yield* within(child)
}

/** Heading anchors as GitHub generates them: the second heading with the same text gets the suffix -1. */
function anchorsOf(headings: readonly Node[]): ReadonlySet<string> {
  const anchors = new Set<string>()
  for (const heading of headings) {
    const text = [...within(heading)].map(({ value = '' }) => value).join('')
    const anchor = text
      .toLowerCase()
      .replace(/[^\p{L}\p{M}\p{N}\p{Pc} -]/gu, '')
      .replaceAll(' ', '-')
    let free = anchor
    for (let count = 1; anchors.has(free); count++) free = `${anchor}-${count}`
    anchors.add(free)
  }
  return anchors
}
