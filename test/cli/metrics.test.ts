import { expect, test } from 'vitest'
import { version } from '../../src/base/version.ts'
import { startAdministered } from './administered.ts'
import { godwit } from './godwit.ts'

test('metrics are filtered by name, in each format', async () => {
  const { run, port } = await startAdministered()
  const out = async (...args: string[]): Promise<string> => (await run(['metrics', ...args])).out
  await godwit(`pub -p ${port} -t a -m x -r -q 1`.split(' '))
  expect(await out('GODWIT_retained_m')).toBe('METRIC\tLABELS\tVALUE\ngodwit_retained_messages\t\t1\n')
  expect(await out('godwit_retained_m', '--prometheus')).toMatch(/^# HELP .*\n# TYPE .*\ngodwit_retained_messages 1\n$/)
  expect(JSON.parse(await out('build_info', 'nothing', '--json'))).toMatchObject({ labels: { version }, value: 1 })
  expect((await out('--no-headers')).match(/^\w+/gm)).toEqual((await out('--prometheus')).match(/^\w+/gm))
  expect(await run(['metrics', '.*'])).toEqual({ code: 4, out: '', err: 'error: no metric name contains .*\n' })
})
