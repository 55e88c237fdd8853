import { expect, test } from 'vitest'
import { ExportStatus, ImportStatus } from '../../../src/cluster/handover/states.ts'
import { WireError } from '../../../src/cluster/transport/wire.ts'

function adoptedImport(): ImportStatus {
  const state = new ImportStatus()
  state.receive('snapshot')
  state.receive('entry')
  state.advance('informed')
  state.receive('entry')
  state.receive('complete')
  state.advance('barrierPassed')
  return state
}

test('an import admits its client only when the session is durable', () => {
  const state = adoptedImport()
  expect(() => state.advance('admit')).toThrow('godwit bug: the event "admit" in the state "adopted"')
  state.advance('synced')
  state.advance('admit')
  expect(state.is('ended')).toBe(true)
})

test('an adopted session cannot be abandoned', () => {
  expect(() => adoptedImport().advance('abandon')).toThrow('godwit bug')
})

test.each(['snapshot', 'entry', 'complete'] as const)('%s after complete is an error of the peer', (frame) => {
  const state = adoptedImport()
  expect(() => state.receive(frame)).toThrow(WireError)
  expect(state.is('adopted')).toBe(true)
})

test('an export has one barrier, and accepts committed only after it has sent everything', () => {
  const state = new ExportStatus()
  expect(() => state.advance('sentAll')).toThrow('godwit bug')
  state.advance('startBarrier')
  expect(() => state.advance('startBarrier')).toThrow('godwit bug')
  state.advance('barrierPassed')
  expect(() => state.receive('committed')).toThrow(WireError)
  state.advance('sentAll')
  state.receive('committed')
  expect(state.is('committed')).toBe(true)
})
