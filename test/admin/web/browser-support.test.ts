import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { root } from '../../support/program.ts'

/** The type checker allows these, because Node.js 26 has them. Some browsers in use do not. */
const nodeOnly =
  /\bTemporal\.|\.(toTemporalInstant|getOrInsert(Computed)?)\(|\b(JSON\.(rawJSON|isRawJSON)|Error\.isError|Iterator\.concat|Uint8Array\.from(Base64|Hex))\(/g

test.each(['dist/dashboard', 'dist/library/client'])('%s uses no function that browsers may lack', (folder) => {
  const files = globSync(join(root, folder, '**/*.js'))
  expect(files).not.toEqual([])
  const uses = files.flatMap((file) =>
    (readFileSync(file, 'utf8').match(nodeOnly) ?? []).map((use) => `${use} in ${file}`),
  )
  expect(uses).toEqual([])
})
