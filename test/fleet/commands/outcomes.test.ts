import { expect, test } from 'vitest'
import type { Command } from '../../../src/fleet/commands/command.ts'
import { deriveProgress, outcomeOf, statusOf } from '../../../src/fleet/commands/outcomes.ts'

const circumstances = { wall: () => 2000, isPresent: () => true }
const commands = { open: {}, cancelled: { cancelledMs: 1500 }, expired: { expiresMs: 1500 } }

test.each([
  ['waiting', 'rate', true, 'open', 'waiting'],
  ['waiting', 'rate', true, 'cancelled', 'not-sent'],
  ['waiting', 'offline', false, 'expired', 'not-sent'],
  ['waiting', 'bad-name', false, 'open', 'failed'],
  ['refused', 'superseded', false, 'open', 'not-sent'],
  ['refused', 'refused-by-device', false, 'open', 'failed'],
  ['sent', undefined, false, 'open', 'sent'],
  ['sent', undefined, false, 'expired', 'failed'],
  ['sent', 'qos-0', true, 'open', 'sent'],
  ['sent', 'qos-0', false, 'open', 'unconfirmed'],
  ['acknowledged', undefined, false, 'open', 'succeeded'],
  ['acknowledged', undefined, true, 'open', 'delivered'],
  ['acknowledged', undefined, true, 'cancelled', 'delivered'],
  ['acknowledged', undefined, true, 'expired', 'failed'],
  ['acknowledged', 'gateway-acknowledged', true, 'open', 'sent'],
  ['acknowledged', 'gateway-acknowledged', false, 'open', 'unconfirmed'],
  ['answered', undefined, true, 'cancelled', 'succeeded'],
  ['answered', 'error-answer', true, 'cancelled', 'failed'],
  ['answered', 'ambiguous-answer', true, 'open', 'unconfirmed'],
] as const)(
  '%s with reason %s (answer: %s, command: %s) shows as %s',
  (state, reason, expectsAnswer, phase, status) => {
    const command = { expectsAnswer, expiresMs: 9000, ...commands[phase] } as Command
    expect(statusOf(deriveProgress(outcomeOf(state, 1000, reason), command, circumstances))).toBe(status)
  },
)
