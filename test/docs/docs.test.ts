import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { parse } from 'yaml'
import { program } from '../../src/cli/program.ts'
import { parseFile } from '../../src/node/config/file.ts'
import type { Problem } from '../../src/node/config/problem.ts'
import { fileSchema } from '../../src/node/config/schema.ts'
import { commandsOf } from '../support/examples.ts'
import { pages, sourcePages, testPages } from '../support/markdown.ts'
import { root, run } from '../support/program.ts'

const textOf = (name: string): string => readFileSync(join(root, name), 'utf8')
/** The first group of each match. */
const matches = (text: string, pattern: RegExp): string[] => [...text.matchAll(pattern)].map(([, group]) => group!)

const groupPages = sourcePages()
const all = [...pages(), ...groupPages, ...testPages()]
const manual = all.filter(({ name }) => name.startsWith('docs/'))
const allText = all.map(({ name }) => textOf(name)).join('\n')
const sources = readdirSync(join(root, 'src'), { recursive: true, encoding: 'utf8' })
  .filter((name) => /\.tsx?$/.test(name))
  .map((name) => textOf(join('src', name)))

test('the generated reference pages are up to date', async () => {
  const check = await run(process.execPath, ['scripts/docs.mjs', '--check'], { cwd: root })
  expect(check).toEqual({ code: 0, out: '', err: '' })
})

test('each link leads to an existing file and heading', () => {
  const anchors = new Map(all.map((page) => [page.name, page.anchors]))
  const rootPages = ['SECURITY.md', 'CHANGELOG.md', 'CONTRIBUTING.md'].map((name) => ({
    name,
    links: matches(textOf(name), /\]\((?![a-z]+:)([^)]+)\)/g),
  }))
  const broken = [...all, ...rootPages].flatMap(({ name, links }) =>
    links
      .filter((link) => {
        const [file = '', anchor] = link.split('#')
        return !existsSync(join(root, file)) || (anchor !== undefined && !anchors.get(file)?.has(anchor))
      })
      .map((link) => `${name}: ${link}`),
  )
  expect(broken).toEqual([])
  expect(all.flatMap(({ links }) => links).length).toBeGreaterThan(20)
})

test('each page is within three links of the README, or is linked for contributors', () => {
  const reached = new Set(['README.md', ...matches(textOf('CONTRIBUTING.md'), /\]\((docs\/[^)]+)\)/g)])
  for (let clicks = 0; clicks < 3; clicks++) {
    const links = all.filter(({ name }) => reached.has(name)).flatMap((page) => page.links)
    for (const link of links) reached.add(link.replace(/#.*/, ''))
  }
  expect(manual.map(({ name }) => name).filter((name) => !reached.has(name))).toEqual([])
})

test('the index begins with three pages of under 3,500 words, which have one configuration file', () => {
  const path = matches(textOf('docs/README.md'), /^\d+\. \[[^\]]+\]\(([^)]+)\)/gm)
  const text = path.map((name) => textOf(`docs/${name}`)).join('\n')
  expect(path).toHaveLength(3)
  expect(text.split(/\s+/).length).toBeLessThan(3500)
  expect(matches(text, /^```yaml\n(.*)/gm)).toEqual(['# /etc/godwit/godwit.yaml'])
})

test('each guide is named in the code of a test that runs it', () => {
  const code = readdirSync(join(root, 'test'), { recursive: true, encoding: 'utf8' })
    // These two read pages without running them.
    .filter((name) => name.endsWith('.ts') && !['docs.test.ts', 'ignored.test.ts'].includes(name))
    .flatMap((name) => matches(textOf(join('test', name)), /'[./]*(docs\/guides\/[\w-]+\.md)'/g))
  const guides = manual.map(({ name }) => name).filter((name) => name.startsWith('docs/guides/'))
  expect(guides.length).toBeGreaterThan(20)
  expect(guides.filter((name) => !code.includes(name))).toEqual([])
})

test('each concept page has a diagram', () => {
  const concepts = manual.filter(({ name }) => name.startsWith('docs/concepts/'))
  const without = concepts.filter(({ examples }) => !examples.some(({ language }) => language === 'mermaid'))
  expect(concepts.length).toBeGreaterThan(4)
  expect(without.map(({ name }) => name)).toEqual([])
})

test('each repository path in a page exists', () => {
  const paths = matches(allText, /(?<![\w./$-])((?:src|test|bench|scripts|deploy|\.ci)\/[\w./-]*\w)/g)
  expect(paths.length).toBeGreaterThan(50)
  expect(paths.filter((path) => !existsSync(join(root, path)))).toEqual([])
})

test('each npm script in a page exists', () => {
  const { scripts } = JSON.parse(textOf('package.json')) as { scripts: object }
  const names = matches(allText, /\bnpm (?:run (?:-s )?|(?=start\b|test\b))([\w:-]*\w)/g)
  expect(names.length).toBeGreaterThan(20)
  expect(names.filter((name) => !Object.hasOwn(scripts, name))).toEqual([])
})

describe('the pages on the design', () => {
  const architecture = all.find(({ name }) => name === 'docs/architecture.md')!
  const design = [architecture, ...groupPages].map(({ name }) => textOf(name)).join('\n')

  test('each class exists, with the named member', () => {
    const names = [...design.matchAll(/`([A-Z]\w+)(?:\.(\w+))?`/g)]
    expect(names.length).toBeGreaterThan(100)
    const declaring = new Map<string, string[]>()
    for (const source of sources)
      for (const name of matches(source, /(?:class|interface|type|const) ([A-Z]\w+)/g))
        declaring.set(name, [...(declaring.get(name) ?? []), source])
    const missing = names.filter(([, owner, member]) => {
      // A member is declared at the first level of indentation, before the closing brace in the first column.
      const declared = member === undefined ? '' : `(?:(?!\\n})[^])*\\n  (?:\\w+ )*\\*?${member}\\b`
      const pattern = new RegExp(`(class|interface|type|const) ${owner}\\b${declared}`)
      return !declaring.get(owner!)?.some((source) => pattern.test(source))
    })
    expect(missing.map(([name]) => name)).toEqual([])
  })

  test('each function and variable exists', () => {
    const names = matches(design, /`([a-z]+[A-Z]\w*)[`.]/g)
    expect(names.length).toBeGreaterThan(5)
    expect(names.filter((name) => !sources.some((source) => new RegExp(`\\b${name}\\b`).test(source)))).toEqual([])
  })

  test('docs/architecture.md has a row for each folder of src, and links to each README', () => {
    const groups = readdirSync(join(root, 'src'), { withFileTypes: true }).filter((entry) => entry.isDirectory())
    const rows = matches(textOf(architecture.name), /^\| \[?`src\/([\w-]+)`/gm)
    expect(rows.toSorted()).toEqual(groups.map(({ name }) => name).toSorted())
    expect(groupPages.length).toBeGreaterThan(10)
    expect(groupPages.map(({ name }) => name).filter((name) => !architecture.links.includes(name))).toEqual([])
  })

  test('each README in src begins with numbered rules', () => {
    const firstSection = (name: string): string => textOf(name).split(/^## /m)[1] ?? ''
    const without = groupPages.filter(({ name }) => !/^Rules\n[^]*^1\. /m.test(firstSection(name)))
    expect(without.map(({ name }) => name)).toEqual([])
  })
})

test.each(['guides/troubleshooting', 'reference/errors'])('each message in docs/%s.md is in the source', (page) => {
  const isCommandOrSetting = /^(godwit (?!needs)|node |chmod |--|[\w.]+: \w+$)/
  const parts = matches(textOf(`docs/${page}.md`).replace(/```[^]*?```/g, ''), /`([^`]+)`/g)
    .filter((text) => text.includes(' ') && !isCommandOrSetting.test(text))
    // An ellipsis stands for a variable part.
    .flatMap((text) => text.split('…').map((part) => part.trim()))
  expect(parts.length).toBeGreaterThan(15)
  expect(parts.filter((part) => !sources.some((source) => source.includes(part)))).toEqual([])
})

// docs-examples.long.test.ts runs only the lines that `commandsOf` recognises, and would skip a misspelt one.
test('each shell line of the README is `npm test` or a godwit command', () => {
  const readme = all.find(({ name }) => name === 'README.md')!
  const lines = readme.examples.flatMap(({ language, text }) => (language === 'sh' ? text.split('\n') : []))
  const isKnown = (text: string): boolean =>
    /^npm ci && npm test\b/.test(text) || commandsOf({ ...readme, examples: [{ language: 'sh', text }] }).length > 0
  expect(lines.length).toBeGreaterThan(2)
  expect(lines.filter((line) => !isKnown(line))).toEqual([])
})

test('each configuration example is valid', () => {
  const keys = Object.keys(fileSchema.shape)
  const examples = all.flatMap(({ name, examples }) =>
    examples.filter(({ language }) => language === 'yaml').map(({ text }) => ({ name, text })),
  )
  // Other paths belong to Docker or to the user.
  const configurations = examples.filter(({ text }) =>
    Object.keys(parse(text) as object).some((key) => keys.includes(key)),
  )
  expect(configurations.length).toBeGreaterThan(5)
  const problems: Problem[] = []
  for (const { name, text } of configurations) parseFile(name, text, problems)
  expect(problems).toEqual([])
})

describe('each godwit command in a shell example exists, with its options', () => {
  for (const page of all.filter((page) => commandsOf(page).length > 0))
    test(page.name, async () => {
      for (const args of commandsOf(page)) {
        const said: string[] = []
        const screen = { write: (text: string) => said.push(text) }
        const root = await program(args, { stdout: screen, stderr: screen } as never)
        const idle = (command: typeof root): void => {
          command.action(() => {})
          command.commands.forEach(idle)
        }
        root.commands.forEach(idle)
        await root.parseAsync(args, { from: 'user' }).catch(() => said.push('refused'))
        expect([args.join(' '), said]).toEqual([args.join(' '), []])
      }
    })
})
