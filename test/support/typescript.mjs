// `node --import ./test/support/typescript.mjs FILE.ts` runs TypeScript without a build. Types are not checked.
import { readFileSync } from 'node:fs'
import { registerHooks, SourceMap } from 'node:module'
import { fileURLToPath } from 'node:url'
import { cachePathOf, load, resolve } from './typescript-hooks.mjs'

registerHooks({ resolve, load })

// Node would read the source maps of all modules while they load, which takes over a second in each process. So the modules name no
// map, and a map is read when a stack trace needs it.
Error.prepareStackTrace = (error, frames) =>
  [Error.prototype.toString.call(error), ...frames.map((frame) => inSource(String(frame)))].join('\n    at ')

const sourceMaps = new Map()

/** Replaces the position in the compiled code by that in the TypeScript file. */
function inSource(frame) {
  return frame.replace(/(file:\S+\.tsx?)(?:\?\S*?)?:(\d+):(\d+)/, (position, url, line, column) => {
    const path = fileURLToPath(url)
    if (!sourceMaps.has(path)) sourceMaps.set(path, readSourceMap(path))
    const entry = sourceMaps.get(path)?.findEntry(line - 1, column - 1)
    return entry?.originalLine === undefined
      ? position
      : `${path}:${entry.originalLine + 1}:${entry.originalColumn + 1}`
  })
}

function readSourceMap(path) {
  try {
    return new SourceMap(JSON.parse(readFileSync(`${cachePathOf(path)}.map`, 'utf8')))
  } catch {
    // The file has changed since its import, or the test has left no file descriptors.
    return undefined
  }
}
