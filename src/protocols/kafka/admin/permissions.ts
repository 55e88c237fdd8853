import { notAllowed } from '../../../clients/access/authorization/authorization.ts'
import { clientInfo } from '../../../clients/connections/client.ts'
import { destinationNameRule, shownAddress, topicOfAddress } from '../../../destinations/address.ts'
import { authorizeFilters, filterToCheck } from '../../../destinations/consumers/subscribe-checks.ts'
import type { MqttError } from '../../../base/message/reason.ts'
import type { KafkaContext } from '../api.ts'
import type { KafkaConnection } from '../connection.ts'
import { ErrorCode } from '../wire/errors.ts'
import { type Done, refused } from './topic-changes.ts'

/** A change needs the permissions to write and to read the stream, by the rules and by the hooks. */
export function authorizeChange(
  context: KafkaContext,
  client: KafkaConnection,
  name: string,
  refuse: Done,
  then: (base: string, owner: string) => void,
): void {
  const { parts } = context.broker
  const { hooks, hookRunner, audit, refusals } = parts
  const base = context.topics.baseOf(client, name)
  if (base === undefined)
    return refuse(refused(ErrorCode.invalidTopic, `a name must consist of ${destinationNameRule}`))
  const session = client.session!
  const filter = shownAddress(base)
  const topic = topicOfAddress(base)
  const deny = (action: 'publish' | 'subscribe', denied: MqttError): void => {
    audit.refused(client, action, filter, denied.message)
    if (action === 'subscribe') refusals.subscription(client, filter, denied)
    else refusals.message(client, filter, denied, 'not-authorized')
    refuse(refused(ErrorCode.topicAuthorizationFailed, `no permission to ${action} to ${filter}`))
  }
  const reading = filterToCheck(filter, topic)
  const checkRest = (): void =>
    authorizeFilters(parts, client, [reading], () => {
      if (reading.denied) deny('subscribe', reading.denied)
      else if (session.rights?.publishes(parts.topics.named(topic)) === false) deny('publish', notAllowed.publish)
      else if (client.state === 'connected') then(base, session.owner)
    })
  client.allowance?.charge([filter])
  if (!hooks.authorizePublish) return checkRest()
  const writing = { topic, payload: Buffer.alloc(0), qos: 1, retain: false, will: false } as const
  hookRunner.authorizePublish({ info: clientInfo(client), waiting: client }, writing, (result) =>
    'denied' in result ? deny('publish', result.denied) : checkRest(),
  )
}
