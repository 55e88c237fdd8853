import { expect, test } from 'vitest'
import { importsOf } from '../support/imports.ts'

// Imports decide which tests are fast. The sources have double quotes here, so that this file does not seem to import their paths.

test.each([
  ['import { a } from "./a.ts"', ['src/x/a.ts']],
  ['import {\n  type A,\n  b,\n} from "../a.ts"', ['src/a.ts']],
  ['export * from "./y/a.tsx"', ['src/x/y/a.tsx']],
  ['import "./a.mjs"', ['src/x/a.mjs']],
  ['const a = lazyModule(() => import("./a.ts"))', ['src/x/a.ts']],
  ['new URL("a.tsv", import.meta.url)', ['src/x/a.tsv']],
  ['new URL(\n  "../a.ts", import.meta.url)', ['src/a.ts']],
  ['import type {\n  A,\n} from "./a.ts"\nimport { b } from "./b.ts"', ['src/x/b.ts']],
  ['import { z } from "zod"\nnew URL("http://a")', []],
])('the imports of %j are %j', (source, expected) => {
  expect(importsOf('src/x/file.ts', source.replaceAll('"', "'"))).toEqual(expected)
})
