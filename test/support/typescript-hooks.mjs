// Module hook that lets Node import TypeScript files. typescript.mjs registers it.
import { readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { transformSync, TsconfigCache } from 'rolldown/utils'

export function load(url, context, next) {
  const { protocol, pathname } = new URL(url)
  if (protocol !== 'file:' || !/\.tsx?$/.test(pathname)) return next(url, context)
  return { format: 'module', source: compile(fileURLToPath(url)), shortCircuit: true }
}

const tsconfigs = new TsconfigCache()

function compile(path) {
  const { code, map, errors } = transformSync(path, readFileSync(path, 'utf8'), { sourcemap: true }, tsconfigs)
  if (errors.length > 0) throw new SyntaxError(errors.map(({ message }) => message).join('\n'))
  const encoded = Buffer.from(JSON.stringify({ ...map, sourcesContent: undefined })).toString('base64')
  return `${code}\n//# sourceMappingURL=data:application/json;base64,${encoded}`
}
