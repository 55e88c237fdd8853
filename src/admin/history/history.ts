import { bufferAddress, outputOfAddress } from '../../destinations/address.ts'
import { isShortLived } from '../destinations/amqp.ts'
import type { LoopDelays } from '../metrics/loop-delays.ts'
import type { ScrapedNode } from '../metrics/scrape.ts'
import { destinationSubject, nodeSubject, outputSubject } from './figures.ts'
import { HistoryRecorder } from './recorder.ts'

export function createHistory(node: ScrapedNode, delays: LoopDelays): HistoryRecorder {
  const { broker, outputs } = node
  const { hosted } = broker.destinations
  return new HistoryRecorder({
    clock: broker.parts.clock,
    node: nodeSubject(node, delays),
    *sources() {
      for (const name of outputs.hosted.keys()) yield bufferAddress(name)
      for (const [address, { state }] of hosted) if (!isShortLived(state.definition)) yield address
    },
    subjectOf(source) {
      const name = outputOfAddress(source)
      const output = name === undefined ? undefined : outputs.hosted.get(name)
      const destination = name === undefined ? hosted.get(source) : undefined
      return output ? outputSubject(output) : destination && destinationSubject(destination)
    },
  })
}
