// godwit/client uses internals of mqtt.js, and programs bring their own version of it. So its tests also run with that of godwit 0.8.0.
// @run alone slow
import { describe } from 'vitest'

process.env['TEST_MQTT'] = 'older'

describe('with an older mqtt.js', async () => {
  await import('./client.test.ts')
})
