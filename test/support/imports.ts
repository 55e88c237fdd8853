// The imports of the files in test. Vitest finds them only by transforming each module with Vite, which takes much longer.
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { posix } from 'node:path'

const root = new URL('../../', import.meta.url)
const texts = new Map<string, string>()
const imports = new Map<string, string[]>()

const isModule = (file: string): boolean => /\.(tsx?|mjs)$/.test(file)

/** The modules below a folder. All paths here begin at the root of the repository. */
export function modulesIn(folder: string): string[] {
  return readdirSync(new URL(folder, root), { recursive: true, encoding: 'utf8' })
    .filter(isModule)
    .map((name) => `${folder}/${name.replaceAll('\\', '/')}`)
}

/** The text of a module, or an empty one for any other path. */
export function sourceOf(file: string): string {
  if (!texts.has(file)) {
    const url = new URL(file, root)
    texts.set(file, isModule(file) && existsSync(url) ? readFileSync(url, 'utf8') : '')
  }
  return texts.get(file)!
}

/** The files that a module loads with `import`, `export … from`, `import()` or `new URL()`. An import of types loads nothing. */
export function importsOf(file: string, source = sourceOf(file)): string[] {
  const code = source.replace(/^(?:import|export) type (?:\{[^}]*\}|\* as \w+|\w+) from .*/gm, '')
  const paths = [
    ...code.matchAll(/\b(?:from |import[ (])\s*'(\.\.?\/[^'?]+)/g),
    ...code.matchAll(/\bnew URL\(\s*'([^']+)',\s*import\.meta\.url/g),
  ]
  return paths.map(([, path]) => posix.join(file, '..', path!))
}

/** Whether a test imports one of the modules, itself or through helpers in `test`. */
export function importsAny(test: string, modules: readonly string[]): boolean {
  const reached = new Set([test])
  // The loop also visits the files that it adds.
  for (const file of reached) {
    if (modules.includes(file)) return true
    if (!file.startsWith('test/')) continue
    if (!imports.has(file)) imports.set(file, importsOf(file))
    for (const imported of imports.get(file)!) reached.add(imported)
  }
  return false
}
