import { describe, expect, test } from 'vitest'
import { accept, publish, startScripted } from './brokers.ts'
import { Godwit, godwit } from './godwit.ts'

describe('a broker that refuses a subscription', () => {
  for (const [name, version, granted, code, out, err] of [
    ['one filter, 3.1.1', 4, [0x80], 5, '', 'error: the broker rejected "a": failure (0x80)\n'],
    ['one filter, 5', 5, [0x87], 5, '', 'error: the broker rejected "a": not authorized (0x87)\n'],
    [
      'every filter',
      5,
      [0x87, 0x8f],
      5,
      '',
      'the broker rejected "a": not authorized (0x87)\nerror: the broker rejected "b": topic filter invalid (0x8f)\n',
    ],
    ['one of two', 5, [0x97, 1], 0, 'x\n', 'the broker rejected "a": quota exceeded (0x97)\n'],
    ['less QoS', 5, [0, 1], 0, 'x\n', '"a" was granted with a maximum QoS of 0\n'],
  ] as const)
    test(name, async () => {
      const port = await startScripted((packet, conversation) => {
        if (packet.cmd !== 'subscribe') return accept(packet, conversation)
        conversation.send({ cmd: 'suback', messageId: packet.messageId!, granted: [...granted] })
        if (granted.some((reason) => reason < 0x80)) conversation.send(publish('b', 'x'))
      }, version)
      const filters = granted.length === 1 ? ['-t', 'a'] : ['-t', 'a', '-t', 'b']
      const version_ = version === 5 ? '5' : '311'
      const args = ['sub', '-V', version_, '-p', String(port), ...filters, '-q', '1', '-C', '1']
      expect(await godwit(args)).toEqual({ code, out, err })
    })
})

test('a broker that rejects an unsubscription: prints a note, and keeps the other subscriptions', async () => {
  const port = await startScripted((packet, conversation) => {
    if (packet.cmd !== 'unsubscribe') return accept(packet, conversation)
    conversation.send({ cmd: 'unsuback', messageId: packet.messageId!, granted: [0x87] })
    conversation.send(publish('a', 'x'))
  })
  const command = new Godwit(['sub', '-V', '5', '-p', String(port), '-t', 'a', '-U', 'b'])
  await Promise.all([command.out.until('x\n'), command.err.until('\n')])
  command.signal('SIGINT')
  expect([await command.code, command.err.text]).toEqual([
    130,
    'the broker rejected an unsubscription: not authorized (0x87)\n',
  ])
})

/** A PUBACK with reserved flags. */
const malformed = Uint8Array.of(0x48, 0)

test('a broker that responds to MQTT 5 with a malformed packet: falls back to MQTT 3.1.1', async () => {
  const port = await startScripted((packet, conversation) => {
    if (packet.cmd === 'connect' && packet.protocolVersion === 5) return void conversation.socket.write(malformed)
    accept(packet, conversation)
    if (packet.cmd === 'subscribe') conversation.send(publish('a', 'x'))
  }, 4)
  expect(await godwit(['sub', '-p', String(port), '-t', 'a', '-C', '1'])).toEqual({ code: 0, out: 'x\n', err: '' })
})

describe('a lost connection', () => {
  /** A broker that closes the first connection in the way of `end`, and sends a message on the second. */
  function flaky(end: number | undefined): Promise<number> {
    let connections = 0
    return startScripted((packet, conversation) => {
      accept(packet, conversation)
      if (packet.cmd !== 'subscribe') return
      if (++connections > 1) return conversation.send(publish('a', 'back'))
      if (end !== undefined) conversation.send({ cmd: 'disconnect', reasonCode: end })
      conversation.socket.end()
    })
  }

  for (const [name, end, why] of [
    ['without a word', undefined, 'the broker closed the connection'],
    ['because the broker stops', 0x8b, 'server shutting down (0x8b)'],
  ] as const)
    test(`${name}: reconnects and subscribes again`, async () => {
      const port = await flaky(end)
      const url = `mqtt://127.0.0.1:${port}`
      expect(await godwit(['sub', '-V', '5', '-p', String(port), '-t', 'a', '-C', '1'])).toEqual({
        code: 0,
        out: 'back\n',
        err: `lost the connection to ${url}: ${why}; retrying every second\nreconnected to ${url}\n`,
      })
    })

  test('after a malformed packet: reconnects', async () => {
    let connections = 0
    const port = await startScripted((packet, conversation) => {
      if (packet.cmd === 'subscribe' && ++connections === 1) {
        accept(packet, conversation)
        return conversation.send(publish('a', 'first', { qos: 1, messageId: 1 }))
      }
      accept(packet, conversation)
      if (packet.cmd === 'puback') conversation.socket.write(malformed)
      if (packet.cmd === 'subscribe') conversation.send(publish('a', 'back'))
    })
    const { code, out, err } = await godwit(['sub', '-V', '5', '-p', String(port), '-t', 'a', '-q', '1', '-C', '2'])
    expect([code, out]).toEqual([0, 'first\nback\n'])
    expect(err).toMatch(/^lost the connection to \S+: this is not MQTT: .+; retrying every second\nreconnected/)
  })

  test('by a takeover: does not reconnect, as this would disconnect the other client', async () => {
    const port = await flaky(0x8e)
    expect(await godwit(['sub', '-V', '5', '-p', String(port), '-t', 'a', '-C', '1'])).toEqual({
      code: 5,
      out: '',
      err: `error: lost the connection to mqtt://127.0.0.1:${port}: session taken over (0x8e)\n`,
    })
  })

  for (const [name, version, code, wanted] of [
    ['not authorized any more', 5, 0x87, 'not authorized (0x87)'],
    ['a password that is wrong now', 4, 4, 'bad user name or password (0x04)'],
  ] as const)
    test(`and then ${name}: gives up`, async () => {
      let connections = 0
      const port = await startScripted((packet, conversation) => {
        if (packet.cmd === 'connect' && ++connections > 1) {
          return conversation.send({ cmd: 'connack', reasonCode: code, returnCode: code, sessionPresent: false })
        }
        accept(packet, conversation)
        if (packet.cmd === 'subscribe') conversation.socket.end()
      }, version)
      const url = `mqtt://127.0.0.1:${port}`
      expect(await godwit(['sub', '-V', version === 5 ? '5' : '311', '-p', String(port), '-t', 'a'])).toEqual({
        code: 5,
        out: '',
        err:
          `lost the connection to ${url}: the broker closed the connection; retrying every second\n` +
          `error: lost the connection to ${url}: ${wanted}\n`,
      })
    })

  test('and then a busy broker: tries again', async () => {
    let connections = 0
    const port = await startScripted((packet, conversation) => {
      if (packet.cmd === 'connect' && ++connections === 2) {
        return conversation.send({ cmd: 'connack', reasonCode: 0x89, sessionPresent: false })
      }
      accept(packet, conversation)
      if (packet.cmd !== 'subscribe') return
      if (connections === 1) conversation.socket.end()
      else conversation.send(publish('a', 'back'))
    })
    const { code, out } = await godwit(['sub', '-V', '5', '-p', String(port), '-t', 'a', '-C', '1'])
    expect([code, out, connections]).toEqual([0, 'back\n', 3])
  })

  test('Ctrl-C while reconnecting', async () => {
    const port = await flaky(undefined)
    const command = new Godwit(['sub', '-V', '5', '-p', String(port), '-t', 'a'])
    await command.err.until('retrying')
    command.signal('SIGINT')
    expect(await command.code).toBe(130)
  })
})

describe('exits with 2 for invalid combinations of options', () => {
  for (const [args, wanted] of [
    [[], 'specify a topic filter: -t FILTER'],
    [
      ['-t', 'a/#/b'],
      `option '-t, --topic <filter>' argument 'a/#/b' is invalid. "#" must be the whole last level in "a/#/b".`,
    ],
    [['-t', 'a', '-F', '%Z'], `option '-F, --format <format>' argument '%Z' is invalid. "%Z" is unknown.`],
    [['-t', 'a', '--json', '-v'], `option '--json' cannot be used with option '-v, --verbose'`],
    [
      ['-t', 'a', '-C', '0'],
      `option '-C, --count <count>' argument '0' is invalid. It must be a whole number from 1 to 4294967295.`,
    ],
    [
      ['-t', 'a', '-W', 'x'],
      `option '-W, --wait <seconds>' argument 'x' is invalid. It must be a number from 0.001 to 2000000.`,
    ],
    [['-t', 'a', '--retain-as-published', '-V', '311'], '--retain-as-published needs -V mqttv5'],
    [
      ['-t', 'a', '-D', 'publish', 'content-type', 'x'],
      '-D: "publish" is not one of connect, subscribe, unsubscribe, will, disconnect',
    ],
  ] as const)
    test(args.join(' ') || 'none', async () => {
      expect(await godwit(['sub', ...args])).toEqual({ code: 2, out: '', err: `error: ${wanted}\n` })
    })
})
