import type { IPublishPacket } from 'mqtt-packet'
import { expect, test } from 'vitest'
import { Continuation } from '../../../../src/admin/commands/continuation.ts'
import { recipientItem } from '../../../../src/admin/commands/items.ts'
import { finish } from '../../../../src/base/util/steps.ts'
import type { RecipientState } from '../../../../src/fleet/commands/states.ts'
import { Site } from '../../devices/kit.ts'
import { fleet, send } from './kit.ts'

type Step = 'pause' | 'cancel' | 'stop' | 'expire' | 'store' | 'restore' | RecipientState

// The last column has the selections that include the device.
test.each<[Step[], expected: string, string[]]>([
  [['restore'], 'unconfirmed cancelled unconfirmed restored', ['remainingIn']],
  [['restore', 'restore', 'cancel'], 'unconfirmed cancelled unconfirmed restored', ['remainingIn']],
  [['pause', 'restore'], 'unconfirmed cancelled unconfirmed restored', ['remainingIn']],
  [['stop', 'store', 'restore'], 'unconfirmed cancelled unconfirmed restored', ['remainingIn']],
  [['expire', 'restore'], 'unconfirmed expired unconfirmed restored', ['remainingIn']],
  [['sent', 'restore'], 'unconfirmed cancelled unconfirmed restored', ['failedIn']],
  [['acknowledged', 'restore', 'expire'], 'unconfirmed acknowledged unconfirmed restored', ['failedIn']],
  [['acknowledged', 'cancel', 'restore', 'expire'], 'unconfirmed acknowledged unconfirmed restored', ['failedIn']],
  [['sent', 'restore', 'answered'], 'succeeded answered succeeded -', []],
  [['answered', 'restore'], 'succeeded answered succeeded -', []],
  [['refused', 'restore'], 'failed refused failed -', ['failedIn']],
  [['cancel', 'restore'], 'not-sent cancelled failed offline', ['remainingIn']],
  [['expire', 'store', 'restore'], 'not-sent expired failed offline', ['remainingIn']],
])('%j gives "%s" in the event, the API and the counts', (steps, expected, selections) => {
  const site = new Site()
  const { commands, devices } = site.broker
  const watcher = site.client('watcher', { keepalive: 0 }).subscribe('$events/command/pump-0')
  watcher.discardPackets()
  const pumps = fleet(2)
  const stopAfter = steps.includes('stop') ? { amount: 1, isPercent: false } : undefined
  const command = send(site.broker, pumps, { expectsAnswer: true, stopAfter })
  const recipient = { command, index: 0 }
  for (const step of steps) {
    site.nowMs += step === 'expire' ? 60_000 : 1
    if (step === 'pause' || step === 'cancel') commands[step](command.id)
    else if (step === 'stop') commands.advance({ command, index: 1 }, 'answered', 'error-answer')
    else if (step === 'store') site.advance(5000)
    else if (step === 'restore') commands.cancelAfterRestore()
    else if (step !== 'expire') commands.advance(recipient, step)
  }
  site.advance(5000)

  const item = recipientItem(pumps[0]!, commands.progressOf(recipient), undefined, devices, command)
  const events = (watcher.takePackets() as IPublishPacket[]).map(
    ({ payload }) => JSON.parse(String(payload)) as typeof item,
  )
  const texts = [item, ...events].map(({ status, state, result, reason }) =>
    [status, state, result, reason ?? '-'].join(' '),
  )
  expect(texts).toEqual([expected, expected])
  const { statuses, results, reasons } = commands.countsOf(command)
  expect([statuses[item.status] > 0, results[item.result] > 0]).toEqual([true, true])
  expect([statuses.unconfirmed, results.unconfirmed]).toEqual([reasons.restored ?? 0, reasons.restored ?? 0])
  const selects = (field: string): boolean =>
    finish(Continuation.of(commands, { to: { [field]: command.id }, topic: command.topic })).includes(pumps[0]!)
  expect(['failedIn', 'remainingIn'].filter(selects)).toEqual(selections)
})
