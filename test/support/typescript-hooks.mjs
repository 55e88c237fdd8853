// Module hooks that let Node import TypeScript files. typescript.mjs registers them.
import { readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { transformSync, TsconfigCache } from 'rolldown/utils'

/** A module imported with `?mutant=…` gets its own instances of all modules of the project: see mutant.ts. */
export function resolve(specifier, context, next) {
  const query = /\?mutant=.*/.exec(context.parentURL ?? '')?.[0]
  return next(query && /^\..*\.ts$/.test(specifier) ? specifier + query : specifier, context)
}

export function load(url, context, next) {
  const { protocol, pathname, searchParams } = new URL(url)
  if (protocol !== 'file:' || !/\.tsx?$/.test(pathname)) return next(url, context)
  const path = fileURLToPath(url)
  const mutant = JSON.parse(searchParams.get('mutant'))
  const source =
    mutant?.path === path
      ? compile(path, readFileSync(path, 'utf8').split(mutant.line).join(mutant.instead))
      : compileOnce(path)
  return { format: 'module', source, shortCircuit: true }
}

const tsconfigs = new TsconfigCache()
const compiled = new Map()

function compileOnce(path) {
  if (!compiled.has(path)) compiled.set(path, compile(path, readFileSync(path, 'utf8')))
  return compiled.get(path)
}

function compile(path, text) {
  const { code, map, errors } = transformSync(path, text, { sourcemap: true }, tsconfigs)
  if (errors.length > 0) throw new SyntaxError(errors.map(({ message }) => message).join('\n'))
  const encoded = Buffer.from(JSON.stringify({ ...map, sourcesContent: undefined })).toString('base64')
  return `${code}\n//# sourceMappingURL=data:application/json;base64,${encoded}`
}
