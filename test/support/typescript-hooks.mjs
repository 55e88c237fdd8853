// Module hook that lets Node import TypeScript files. typescript.mjs registers it.
import { createHash, randomUUID } from 'node:crypto'
import { existsSync, mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'

/** Hooks are synchronous, and most processes find all files compiled and never need Rolldown. */
const require = createRequire(import.meta.url)
const root = fileURLToPath(new URL('../..', import.meta.url))
/** Each test process imports hundreds of the same files, so the compiled files are kept. */
const cache = join(root, 'node_modules/.cache/typescript')

const hashOf = (...parts) => parts.reduce((hash, part) => hash.update(part), createHash('sha1')).digest('hex')
/** Whether the source is rewritten as for the package. Stack traces then show the lines of the rewritten code. */
const usesPlugins = process.env.TEST_PLUGINS === '1'
const settingFiles = ['test/support/typescript-hooks.mjs', 'tsconfig.json', 'src/admin/web/tsconfig.json']
if (usesPlugins) settingFiles.push('scripts/v8-plugins.mjs')
const settings = hashOf(...settingFiles.map((name) => readFileSync(join(root, name))))

/** Where the compiled form of a file is kept. Its source map has the same path with `.map`. */
export function cachePathOf(path) {
  return join(cache, hashOf(settings, path, readFileSync(path)))
}

export function load(url, context, next) {
  const { protocol, pathname } = new URL(url)
  if (protocol !== 'file:' || !/\.tsx?$/.test(pathname)) return next(url, context)
  const path = fileURLToPath(url)
  const compiled = cachePathOf(path)
  if (!existsSync(compiled)) compile(path, compiled)
  return { format: 'module', source: readFileSync(compiled), shortCircuit: true }
}

let tsconfigs

function compile(path, target) {
  const { transformSync, TsconfigCache } = require('rolldown/utils')
  tsconfigs ??= new TsconfigCache()
  const source = readFileSync(path, 'utf8')
  const { code, map, errors } = transformSync(
    path,
    usesPlugins ? rewritten(source, path) : source,
    { sourcemap: true },
    tsconfigs,
  )
  if (errors.length > 0) throw new SyntaxError(errors.map(({ message }) => message).join('\n'))
  writeAtomically(`${target}.map`, JSON.stringify({ ...map, sourcesContent: undefined }))
  writeAtomically(target, code)
}

/** Calls the plugins as Rolldown does. */
function rewritten(code, path) {
  const { parseAst } = require('rolldown/parseAst')
  const { v8Plugins } = require('../../scripts/v8-plugins.mjs')
  for (const { filter, handler } of v8Plugins.map(({ transform }) => transform))
    if (filter.id.test(path) && code.includes(filter.code ?? '')) code = handler.call({ parse: parseAst }, code, path)
  return code
}

/** Other processes must not read a file that is half written. */
function writeAtomically(path, text) {
  const partial = join(cache, randomUUID())
  mkdirSync(cache, { recursive: true })
  writeFileSync(partial, text)
  renameSync(partial, path)
}

/**
 * The tests have thousands of relative imports. For each, Node would ask the file system for the real path and look for a
 * package.json, which only tells the format.
 */
export function resolve(specifier, context, next) {
  if (!/^\.\.?\/.*\.tsx?$/.test(specifier) || !/^file:.*\.tsx?(\?|$)/.test(context.parentURL ?? ''))
    return next(specifier, context)
  return { url: new URL(specifier, context.parentURL).href, format: 'module', shortCircuit: true }
}
