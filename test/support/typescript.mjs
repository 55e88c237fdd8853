// `node --import ./test/support/typescript.mjs FILE.ts` runs TypeScript without a build. Types are not checked.
import { register } from 'node:module'

register('./typescript-hooks.mjs', import.meta.url)
