// godwit/client uses internals of mqtt.js, and programs bring their own version of it. So its tests also run with the newest one.
// @run alone slow
import { describe } from 'vitest'

process.env['TEST_MQTT'] = 'newest'

describe('with the newest mqtt.js', async () => {
  await import('./client.test.ts')
})
