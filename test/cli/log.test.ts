import { describe, expect, test } from 'vitest'
import { godwit } from './godwit.ts'
import { started } from './started.ts'

describe('log level', () => {
  test('changes one component, and returns to the configured level', async () => {
    const { run, subscriber, command } = await started('logLevel: info')
    expect((await run('log', 'level')).out).toContain('alone\tbroker\tinfo\t\n')
    const changed = await run('log', 'level', 'debug', '--component', 'broker', '--for', '1h')
    expect(changed.out).toMatch(/^NODE\tCOMPONENT\tLEVEL\tUNTIL\nalone\tbroker\tdebug\t2\d{3}-.*Z\n$/)
    await subscriber('lamp', 'a')
    expect(command.err.text).toContain('"client":"lamp"')
    expect((await run('log', 'level')).out).toContain('alone\tstore\tinfo\t\n')
    await run('log', 'level', 'configured', '--component', 'broker')
    await subscriber('door', 'a')
    expect(command.err.text).not.toContain('"client":"door"')
  })

  test('refuses unknown levels and components', async () => {
    expect(await godwit(['log', 'level', 'loud'])).toMatchObject({ code: 2, out: '' })
    expect(await godwit(['log', 'level', 'debug', '--component', 'x'])).toMatchObject({ code: 2, out: '' })
    expect(await godwit(['log', 'level', '--for', '1m'])).toMatchObject({ code: 2, out: '' })
  })
})
