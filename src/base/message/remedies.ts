import { Reason, type Refusal } from './reason.ts'
import { type Permission, type Remedy, RemedyTemplate } from './remedy.ts'

const reload = 'then run godwit config reload'
const raise = (key: string): string => `raise ${key}, ${reload}`
/** For a denial whose rules are not at hand. `Refusals` replaces it if they are. */
const denied = (permission: Permission, action: 'pub' | 'sub', flags = ''): RemedyTemplate =>
  new RemedyTemplate(
    ({ user, topic }) =>
      `godwit acl test ${user} ${action} ${topic}${flags} shows the deciding rule, and how to allow it`,
    permission,
  )

/** The configuration key or the command that changes the outcome of a refusal. */
export const remedies = {
  // Log-in.
  password: new RemedyTemplate(
    ({ user }) => `correct the password in the client, or set a new one with godwit users passwd ${user}`,
  ),
  unknownUser:
    'correct the user name in the client, or create the user with godwit users add; godwit users ls lists the users',
  missingUser:
    'restore the file or the database row that contained the user, and run godwit config reload; adding the user again deletes its sessions',
  noCredentials: 'configure a user name and password in the client (godwit users add), or set listeners.allowAnonymous',
  token: 'issue a new token to the client, or correct auth.jwt',
  certificate: 'issue a new certificate to the client, or correct auth.certificate',
  httpService: 'check the service in auth.http',
  sqlUser: new RemedyTemplate(
    ({ user }) =>
      `correct the password in the client, or the user row in the database; godwit users check ${user} tests that row`,
  ),
  sqlDatabase: 'the client can retry; godwit status shows an alarm if the auth.sql database fails',
  userSettings: 'check the user with godwit users ls, and its tenant in the tenants section',
  logInAgain: 'the user or the authentication settings have changed; check them with godwit users ls',
  logInsWait: 'the client can retry; godwit events --type refused lists the clients that fail to authenticate',
  certificateExpired: 'issue a new device certificate from a CA in listeners.tls.ca',
  certificateNotYetValid:
    'check the clocks of the broker and the CA, or issue a currently valid device certificate from a CA in listeners.tls.ca',
  revoked: 'issue a new certificate to the client, or remove its certificate from listeners.tls.crl',
  hook: 'a hook in the host application decides this, within limits.hookSeconds',
  banned: 'godwit bans ls shows the ban, and godwit bans rm removes it',
  bannedCertificate:
    'issue a new certificate to the client; only if the ban is a mistake, remove it with godwit bans rm',
  // Client ids and sessions.
  clientIdBytes: raise('limits.clientIdBytes'),
  requiredClientId: 'configure a client ID in the client, or turn listeners.requireClientId off',
  userAsClientId: 'configure a user name in the client, or turn listeners.userNameAsClientId off',
  foreignSession: new RemedyTemplate(
    ({ client }) =>
      `give each client its own client ID (remote_clientid in a Mosquitto bridge). Only if the same client has changed its user, delete its old session and queued messages with godwit sessions rm ${client} (or set auth.sameClientId to takeover or separate)`,
  ),
  kicked: 'an operator closed the connection with godwit sessions kick or godwit sessions rm; the client can reconnect',
  // Permissions.
  publish: denied('publish', 'pub'),
  retain: denied('retain', 'pub', ' --retain'),
  will: denied('will', 'pub', ' --will'),
  retainedWill: denied('retainedWill', 'pub', ' --will --retain'),
  subscribe: denied('subscribe', 'sub'),
  republish: denied('republish', 'sub'),
  groupMember: 'allow each user in the consumer group to read the topic; godwit acl test shows how',
  notAuthorized: 'remove the cause that the reason names; godwit acl test checks the permissions of a user',
  reservedTopic: 'use a topic that does not begin with $; godwit acl test checks a topic',
  // Limits.
  packetBytes: raise('limits.packetBytes'),
  connectBytes: raise('limits.packetBytesBeforeConnect'),
  payloadBytes: raise('limits.payloadBytes'),
  userProperties: raise('limits.userProperties or limits.userPropertyBytes'),
  subscriptions: raise('limits.subscriptionsPerSession'),
  connectSeconds: raise('limits.connectSeconds'),
  stallSeconds: `check why the client is not reading, or ${raise('limits.stallSeconds')}`,
  unacknowledged:
    'make the client acknowledge every message, even one that it fails to process; godwit sessions queue peek shows the pending messages',
  memory: raise('memory.limitBytes'),
  heap: 'the Node.js heap is closer to its limit than memory use is to memory.limitBytes: raise --max-old-space-size in NODE_OPTIONS, and restart the broker',
  openFiles: 'raise the open file limit, which godwit doctor shows, and restart the broker',
  diskFull: 'free up space on the volume that holds the data directory; godwit doctor shows how much is left',
  replicaUnreachable: 'repair the database; godwit replica status shows its state',
  destinationFull:
    'consume its messages, or raise its maxBytes or maxMessages; godwit queues show, godwit streams show and godwit outputs show show the usage',
  destinationSpace: 'remove its messages, or raise the limit named by the limit alarm in godwit status',
  subscriberFull:
    'find the subscriber with godwit events --type limit, and raise the limit named in the event, or change overflow',
  // Clusters, queues and streams.
  nodeUnreachable:
    'start the node that godwit cluster status shows as missing; use godwit cluster evict only if it is lost, and no failover is in progress',
  nodeQueueFull:
    'check the nodes with godwit cluster status, or raise cluster.handoffMessages and cluster.handoffBytes',
  destinationAbsent:
    'check with godwit cluster status that all nodes are running, and define the queue, stream or output identically on each node',
  consumerQos:
    'subscribe with QoS 1, or set allowQos0 with godwit queues add or godwit streams add if its messages may be lost',
  rewrite: 'correct the client, or the rule in rewrite or autoSubscribe; godwit acl test shows what a rule does',
  mountPoint: 'connect with MQTT, or exclude the client with rewrite.who',
  emqxFilter:
    'change the filter in the client, or keep it with a rule in rewrite; godwit acl test shows what a rule does',
  noDestination: 'create it with godwit queues add or godwit streams add',
  destinationFilter:
    'correct the filter in the client; godwit queues show and godwit streams show print the stored filter',
  storedOffsets: 'remove unused groups, which godwit streams show lists, or raise limits.sessionBytes',
  earlierRefusal: 'remove the cause of the earlier rejection, which godwit events --type refused shows',
  streamFull: 'delete records or topics, or raise the limit named in the reason; godwit streams show reports the usage',
  kafkaSizes: raise('limits.packetBytes or limits.payloadBytes'),
  kafkaTopic: `create the topic with godwit streams add or with a Kafka admin client, or set listeners.autoCreateTopics, ${reload}`,
  kafkaTopicRefused: 'remove the cause, or create the topic with godwit streams add',
  kafkaDeviceStream:
    'write without a transaction, or to a topic without a filter; godwit streams show gives the filter',
  kafkaProducer: 'change this producer setting; godwit events --type refused names the producers',
  kafkaRecords: 'correct the producer, or change the topic settings; godwit streams show says whether it is compacted',
  // Before CONNECT.
  tls: 'check that the client uses TLS and trusts listeners.tls.cert, and that this file contains the intermediate certificates; with a pre-shared key, check that key',
  tlsVersion:
    'update the client or its modem: the minimum version is TLS 1.2, or 1.3 if listeners.tls.minVersion says so',
  tlsCipher:
    'if the client supports only RSA, put a certificate with an RSA key into listeners.tls.cert; otherwise add a cipher suite that the client supports to listeners.tls.ciphers',
  psk: 'configure the client with an identity and its key from listeners.tls.psk.file; godwit config reload reads that file again',
  tlsNotUsed: 'enable TLS in the client, or connect to a port without TLS in listeners.url',
  tlsTrust:
    'check that listeners.tls.cert is valid for the host name and contains the intermediate certificates, and that the client trusts its CA and has the correct time',
  tlsNoClientCertificate: 'configure a client certificate and its key, or set listeners.tls.requestCert to optional',
  tlsClientCertificate: 'use a valid client certificate from a CA in listeners.tls.ca',
  tlsRevocationList:
    'add a current revocation list (CRL) for each CA in the client certificate chain to listeners.tls.crl',
  webSocket:
    'connect with the path in listeners.url and the mqtt subprotocol; the origin of a web page must be in listeners.origins',
  givenStream:
    'pass authenticate or allowPublic: true to createBroker, or configure an authentication method such as auth.users',
  givenOrigin:
    'add the origin of the page to the origins option of createBroker, which has the same format as listeners.origins',
  proxyCertificate: 'use a valid client certificate, or correct the TLS settings of the proxy in listeners.proxy',
  proxy: 'configure the proxy to send a valid header with the client address, or remove the proxy from listeners.proxy',
  unlistedProxy: 'if the sender is your load balancer or proxy, add its address to listeners.proxy',
  wrongListener: 'connect with the port and protocol of a listener in listeners.url',
  faultyClient: new RemedyTemplate(({ client }) => `fix the client; godwit trace client ${client} shows what it sends`),
} as const

/** The remedy for a limit whose key is only known when the broker runs. */
export const raiseLimit = raise

/** A temporary refusal. @param remedy default: to raise the limit that `why` names */
export function noCapacity(why: string, remedy?: Remedy): Refusal {
  return { reason: Reason.quotaExceeded, message: why, facts: { remedy }, isTemporary: true }
}

/** @param user the user of the session, whom the client must not learn. Undefined: only another node knows it */
export function foreignSession(user?: string): Refusal {
  const message = 'the session for this client ID belongs to another user'
  const detail = user === undefined ? undefined : `${message}: ${JSON.stringify(user)}`
  return { reason: Reason.clientIdNotValid, message, facts: { detail, remedy: remedies.foreignSession } }
}

const transaction = 'restart the transaction in the client; limits.transactionSeconds limits its duration'
const shutdown = 'the client can reconnect when godwit status shows a node as ready'

/** The remedies of refusals that name none. The broker does not send the other reason codes. */
const remediesByReason = new Map<Reason, Remedy>([
  [Reason.unspecifiedError, 'the client can retry; godwit status shows the nodes and their alarms'],
  [Reason.implementationError, transaction],
  [Reason.notAuthorized, remedies.notAuthorized],
  [Reason.badUserNameOrPassword, remedies.password],
  [Reason.serverUnavailable, remedies.nodeUnreachable],
  [Reason.serverBusy, remedies.memory],
  [Reason.banned, remedies.banned],
  [Reason.serverShuttingDown, shutdown],
  [Reason.serverMoved, shutdown],
  [Reason.useAnotherServer, shutdown],
  [Reason.badAuthenticationMethod, 'authenticate with a password, or enable auth.scram for SCRAM-SHA-256'],
  [
    Reason.keepAliveTimeout,
    'check the network, or configure a longer keep-alive interval in the client; limits.keepAliveSeconds limits it for MQTT 5',
  ],
  [
    Reason.sessionTakenOver,
    'if two devices share this client ID, give each its own; godwit events --type taken-over shows their addresses',
  ],
  [Reason.topicAliasInvalid, `fix the client, or ${raise('limits.topicAliases')}`],
  [Reason.packetTooLarge, remedies.packetBytes],
  [Reason.messageRateTooHigh, raise('rates.client, rates.user or the tenant rate limits')],
  // The texts of `Quota` name the key of their limit.
  [Reason.quotaExceeded, raise('the limit named in the reason, or limits.sharePercent for a fair-share quota')],
  [Reason.administrativeAction, remedies.kicked],
  [Reason.retainNotSupported, 'turn listeners.retainAvailable on'],
  [Reason.qosNotSupported, raise('listeners.maxQos')],
  [
    Reason.maximumConnectTime,
    'issue a new token or certificate to the client; auth.jwt and auth.certificate check them',
  ],
])

/** All other reason codes mean that a client has sent something invalid. */
export function remedyFor(reason: Reason): Remedy {
  return remediesByReason.get(reason) ?? remedies.faultyClient
}
