import { describe, expect, test } from 'vitest'
import { brokerWithQueue } from './administered.ts'

describe('top', () => {
  test('in a pipe: one snapshot', async () => {
    const { run, publisher } = await brokerWithQueue()
    const running = run(['top', '--json'])
    publisher.publish('plant/light', 'on')
    const { code, out } = await running
    expect(code).toBe(0)
    expect(JSON.parse(out)).toMatchObject({
      schemaVersion: 1,
      status: [{ node: 'alone' }],
      top: [{ node: 'alone' }],
      slow: [],
    })
  })

  test('on a terminal: refreshes until a signal, and restores the screen', async () => {
    const { start } = await brokerWithQueue()
    const command = start(['top'], { terminal: true })
    await command.out.until('plant/light/#')
    expect(command.out.text).toMatch(/^\x1b\[\?1049h\x1b\[\?25l\x1b\[H/)
    expect(command.out.text).toMatch(/BUSIEST TOPICS +IN\/S +OUT\/S\x1b\[K\r\nplant\/light\/# /)
    command.signal('SIGINT')
    expect([await command.code, command.listening]).toEqual([130, 0])
    expect(command.out.text.endsWith('\x1b[?25h\x1b[?1049l')).toBe(true)
  })
})
