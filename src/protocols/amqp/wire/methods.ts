// The methods of AMQP 0-9-1, with the extensions of RabbitMQ. `ticket` and the fields named `reserved` are ignored.
import type { AmqpReader } from '../../../base/message/amqp/bytes.ts'
import { AmqpError } from './errors.ts'
import { bit, bytes, long, longLong, method, type Method, octet, short, table, text } from './method.ts'

const closing = { replyCode: short, replyText: text, classId: short, methodId: short } as const
const tuning = { channelMax: short, frameMax: long, heartbeat: short } as const
const exchangeBinding = {
  ticket: short,
  destination: text,
  source: text,
  routingKey: text,
  noWait: bit,
  arguments: table,
} as const
const route = { exchange: text, routingKey: text } as const

export const methods = {
  connectionStart: method('connection.start', 10, 10, {
    versionMajor: octet,
    versionMinor: octet,
    serverProperties: table,
    mechanisms: bytes,
    locales: bytes,
  }),
  connectionStartOk: method('connection.start-ok', 10, 11, {
    clientProperties: table,
    mechanism: text,
    response: bytes,
    locale: text,
  }),
  connectionSecure: method('connection.secure', 10, 20, { challenge: bytes }),
  connectionSecureOk: method('connection.secure-ok', 10, 21, { response: bytes }),
  connectionTune: method('connection.tune', 10, 30, tuning),
  connectionTuneOk: method('connection.tune-ok', 10, 31, tuning),
  connectionOpen: method('connection.open', 10, 40, { virtualHost: text, reserved: text, insist: bit }),
  connectionOpenOk: method('connection.open-ok', 10, 41, { reserved: text }),
  connectionClose: method('connection.close', 10, 50, closing),
  connectionCloseOk: method('connection.close-ok', 10, 51, {}),
  connectionBlocked: method('connection.blocked', 10, 60, { reason: text }),
  connectionUnblocked: method('connection.unblocked', 10, 61, {}),
  connectionUpdateSecret: method('connection.update-secret', 10, 70, { newSecret: bytes, reason: text }),
  connectionUpdateSecretOk: method('connection.update-secret-ok', 10, 71, {}),

  channelOpen: method('channel.open', 20, 10, { reserved: text }),
  channelOpenOk: method('channel.open-ok', 20, 11, { reserved: bytes }),
  channelFlow: method('channel.flow', 20, 20, { active: bit }),
  channelFlowOk: method('channel.flow-ok', 20, 21, { active: bit }),
  channelClose: method('channel.close', 20, 40, closing),
  channelCloseOk: method('channel.close-ok', 20, 41, {}),

  // AMQP 0-8 needs this request, and some clients still send it.
  accessRequest: method('access.request', 30, 10, { realm: text, flags: octet }),
  accessRequestOk: method('access.request-ok', 30, 11, { ticket: short }),

  exchangeDeclare: method('exchange.declare', 40, 10, {
    ticket: short,
    exchange: text,
    type: text,
    passive: bit,
    durable: bit,
    autoDelete: bit,
    internal: bit,
    noWait: bit,
    arguments: table,
  }),
  exchangeDeclareOk: method('exchange.declare-ok', 40, 11, {}),
  exchangeDelete: method('exchange.delete', 40, 20, { ticket: short, exchange: text, ifUnused: bit, noWait: bit }),
  exchangeDeleteOk: method('exchange.delete-ok', 40, 21, {}),
  exchangeBind: method('exchange.bind', 40, 30, exchangeBinding),
  exchangeBindOk: method('exchange.bind-ok', 40, 31, {}),
  exchangeUnbind: method('exchange.unbind', 40, 40, exchangeBinding),
  exchangeUnbindOk: method('exchange.unbind-ok', 40, 51, {}),

  queueDeclare: method('queue.declare', 50, 10, {
    ticket: short,
    queue: text,
    passive: bit,
    durable: bit,
    exclusive: bit,
    autoDelete: bit,
    noWait: bit,
    arguments: table,
  }),
  queueDeclareOk: method('queue.declare-ok', 50, 11, { queue: text, messageCount: long, consumerCount: long }),
  queueBind: method('queue.bind', 50, 20, { ticket: short, queue: text, ...route, noWait: bit, arguments: table }),
  queueBindOk: method('queue.bind-ok', 50, 21, {}),
  queuePurge: method('queue.purge', 50, 30, { ticket: short, queue: text, noWait: bit }),
  queuePurgeOk: method('queue.purge-ok', 50, 31, { messageCount: long }),
  queueDelete: method('queue.delete', 50, 40, { ticket: short, queue: text, ifUnused: bit, ifEmpty: bit, noWait: bit }),
  queueDeleteOk: method('queue.delete-ok', 50, 41, { messageCount: long }),
  queueUnbind: method('queue.unbind', 50, 50, { ticket: short, queue: text, ...route, arguments: table }),
  queueUnbindOk: method('queue.unbind-ok', 50, 51, {}),

  basicQos: method('basic.qos', 60, 10, { prefetchSize: long, prefetchCount: short, global: bit }),
  basicQosOk: method('basic.qos-ok', 60, 11, {}),
  basicConsume: method('basic.consume', 60, 20, {
    ticket: short,
    queue: text,
    consumerTag: text,
    noLocal: bit,
    noAck: bit,
    exclusive: bit,
    noWait: bit,
    arguments: table,
  }),
  basicConsumeOk: method('basic.consume-ok', 60, 21, { consumerTag: text }),
  basicCancel: method('basic.cancel', 60, 30, { consumerTag: text, noWait: bit }),
  basicCancelOk: method('basic.cancel-ok', 60, 31, { consumerTag: text }),
  basicPublish: method('basic.publish', 60, 40, { ticket: short, ...route, mandatory: bit, immediate: bit }),
  basicReturn: method('basic.return', 60, 50, { replyCode: short, replyText: text, ...route }),
  basicDeliver: method('basic.deliver', 60, 60, {
    consumerTag: text,
    deliveryTag: longLong,
    redelivered: bit,
    ...route,
  }),
  basicGet: method('basic.get', 60, 70, { ticket: short, queue: text, noAck: bit }),
  basicGetOk: method('basic.get-ok', 60, 71, { deliveryTag: longLong, redelivered: bit, ...route, messageCount: long }),
  basicGetEmpty: method('basic.get-empty', 60, 72, { reserved: text }),
  basicAck: method('basic.ack', 60, 80, { deliveryTag: longLong, multiple: bit }),
  basicReject: method('basic.reject', 60, 90, { deliveryTag: longLong, requeue: bit }),
  basicRecoverAsync: method('basic.recover-async', 60, 100, { requeue: bit }),
  basicRecover: method('basic.recover', 60, 110, { requeue: bit }),
  basicRecoverOk: method('basic.recover-ok', 60, 111, {}),
  basicNack: method('basic.nack', 60, 120, { deliveryTag: longLong, multiple: bit, requeue: bit }),

  confirmSelect: method('confirm.select', 85, 10, { noWait: bit }),
  confirmSelectOk: method('confirm.select-ok', 85, 11, {}),

  txSelect: method('tx.select', 90, 10, {}),
  txSelectOk: method('tx.select-ok', 90, 11, {}),
  txCommit: method('tx.commit', 90, 20, {}),
  txCommitOk: method('tx.commit-ok', 90, 21, {}),
  txRollback: method('tx.rollback', 90, 30, {}),
  txRollbackOk: method('tx.rollback-ok', 90, 31, {}),
} as const

export const methodsById: ReadonlyMap<number, Method> = new Map(Object.values(methods).map((one) => [one.id, one]))

/** Reads the id at the start of a method frame. @throws AmqpError if it is unknown */
export function methodAt(reader: AmqpReader): Method {
  const id = reader.u32()
  const found = methodsById.get(id)
  if (found) return found
  throw new AmqpError('notImplemented', `method ${id & 0xffff} of class ${id >>> 16} is not supported`)
}
