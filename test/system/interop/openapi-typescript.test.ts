import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { operatedNode } from '../../admin/operated.ts'
import { root, run, temporary } from '../../support/program.ts'

/** If the generated types were `any` or `unknown`, the expected errors would be missing, or the assignments would fail. */
const program = `
  import type { components, operations } from './godwit.js'
  type Send = operations['postV1Commands']
  type Request = Send['requestBody']['content']['application/json']
  type Code = Send['responses'][409]['content']['application/problem+json']['error']
  declare const page: operations['getV1Devices']['responses'][200]['content']['application/json']

  export const devices: components['schemas']['Device'][] = page.items
  export const id: string | undefined = devices[0]?.id
  // Fields with a default are optional.
  export const request: Request = { to: { group: 'pumps' }, topic: 'a', payload: '', wait: '20s' }
  export const code: Code = 'key-reused'
  // @ts-expect-error
  export const wrongRequest: Request = { to: { gruop: 'pumps' }, topic: 'a', payload: '' }
  // @ts-expect-error
  export const wrongCode: Code = 'no-cluster'`

test('the output of openapi-typescript compiles with --strict', async () => {
  const { ask } = await operatedNode()
  const cwd = temporary()
  writeFileSync(join(cwd, 'openapi.json'), (await ask('GET', '/v1/openapi.json')).text)
  writeFileSync(join(cwd, 'program.ts'), program)
  const generator = join(root, '.peers/openapi/node_modules/openapi-typescript/bin/cli.js')
  const generated = await run(process.execPath, [generator, 'openapi.json', '--output', 'godwit.ts'], { cwd })
  expect(generated).toMatchObject({ code: 0, err: '' })
  const compiler = join(root, 'node_modules/typescript/bin/tsc')
  const options = ['--noEmit', '--strict', '--module', 'nodenext']
  expect(await run(process.execPath, [compiler, ...options, 'program.ts'], { cwd })).toEqual({
    code: 0,
    out: '',
    err: '',
  })
})
