import { isValidUserName, parsePlain } from '../../clients/access/login/plain.ts'
import type { BrokerParts } from '../../broker/parts.ts'
import type { Client } from '../../clients/connections/client.ts'
import { decodeTable } from '../../base/message/amqp/field-table.ts'
import { type Credentials, isAnonymous, noCredentials } from './model/credentials.ts'
import { AmqpError } from './wire/errors.ts'

export function mechanismsFor({ transport }: Client): readonly string[] {
  return (transport.certificate ?? transport.psk) ? ['PLAIN', 'AMQPLAIN', 'EXTERNAL'] : ['PLAIN', 'AMQPLAIN']
}

/** Reads the response of `connection.start-ok`. @throws MqttError */
export function credentialsOf(
  client: Client,
  mechanism: string,
  response: Uint8Array,
  parts: BrokerParts,
): Credentials {
  const mechanisms = mechanismsFor(client)
  if (!mechanisms.includes(mechanism))
    throw new AmqpError('commandInvalid', `the mechanism '${mechanism}' is not one of ${mechanisms.join(', ')}`)
  if (mechanism === 'EXTERNAL') return noCredentials
  const sent = mechanism === 'PLAIN' ? parsePlain(response) : parseAmqPlain(response)
  return isAnonymous(client, sent, parts) ? noCredentials : sent
}

function parseAmqPlain(response: Uint8Array): Credentials {
  const table = decodeTable(response)
  const username = table.get('LOGIN')
  const password = table.get('PASSWORD')
  if (typeof username !== 'string' || !isValidUserName(username))
    throw new AmqpError('syntaxError', 'AMQPLAIN has no valid LOGIN')
  if (typeof password !== 'string' && !(password instanceof Uint8Array))
    throw new AmqpError('syntaxError', 'AMQPLAIN has no PASSWORD')
  return { username, password: Buffer.from(password) }
}
