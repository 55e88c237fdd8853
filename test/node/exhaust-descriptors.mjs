// Loaded before a broker: at SIGUSR2 it takes all descriptors but FREE_DESCRIPTORS, and at the next one it gives them back.
import { closeSync, openSync } from 'node:fs'

const held = []
let retaking

function takeAll() {
  try {
    for (;;) held.push(openSync('/dev/null'))
  } catch (fault) {
    for (const descriptor of held.splice(0, Number(process.env.FREE_DESCRIPTORS ?? 0))) closeSync(descriptor)
    return fault.code
  }
}

process.on('SIGUSR2', () => {
  if (!retaking) {
    // Also those that the broker closes later.
    retaking = setInterval(takeAll, 1).unref()
    return void process.stderr.write(`descriptors: ${takeAll()}\n`)
  }
  retaking = clearInterval(retaking)
  for (const descriptor of held.splice(0)) closeSync(descriptor)
  process.stderr.write('descriptors: released\n')
})
