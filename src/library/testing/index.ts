import { checkOptions } from '../../node/config/options.ts'
import { TestBroker, type TestBrokerOptions } from './test-broker.ts'

export { Denied } from '../../clients/connections/hooks.ts'
export { Reason } from '../../base/message/reason.ts'
export type { Duration } from './duration.ts'
export type { MessageProperties, RecordedMessage } from './messages.ts'
export type { ConnectedClient, StartOptions, TestBroker, TestBrokerOptions } from './test-broker.ts'

/**
 * Starts a broker for tests on free ports of the loopback address.
 *
 *     const broker = await createTestBroker()
 *     const client = await mqtt.connectAsync(broker.url)
 *
 * @throws ConfigError when an option is wrong
 */
export async function createTestBroker(options: TestBrokerOptions = {}): Promise<TestBroker> {
  checkOptions(options, {
    limits: 'limits',
    log: 'log',
    authenticate: 'hook',
    authorizePublish: 'hook',
    authorizeSubscribe: 'hook',
    exchange: 'hook',
  })
  return TestBroker.start(options)
}
