import { Reason, type Refusal } from './reason.ts'

const reload = 'then run godwit config reload'
const raise = (key: string): string => `raise ${key}, ${reload}`
const allow = (actions: string, topic = 'TOPIC'): string =>
  `allow it with godwit acl set allow ${actions} ${topic} --user USER (or in the Mosquitto acl_file); godwit acl test shows the deciding rule`
const consumerRules = 'The consumer also needs receive on the message topics'

/**
 * The configuration key or the command that changes the outcome of a refusal. `filledRemedy` replaces the placeholders TOPIC,
 * ADDRESS (`$queue/NAME` or `$stream/NAME`), USER and CLIENT. A text with a placeholder must not contain quotes.
 */
export const remedies = {
  // Log-in.
  password: 'correct the password in the client, or set a new one with godwit users passwd USER',
  unknownUser: 'correct the user name in the client; godwit users ls lists the users, and godwit users add adds one',
  missingUser:
    'restore the file or the database row that had the user, and run godwit config reload; adding the user again deletes its sessions',
  noCredentials: 'give the client a user and a password (godwit users add), or set listeners.allowAnonymous',
  token: 'give the client a new token, or correct auth.jwt',
  certificate: 'give the client a new certificate, or correct auth.certificate',
  httpService: 'check the service in auth.http',
  sqlUser: 'correct the password in the client, or the row of the user; godwit users check USER tests that row',
  sqlDatabase: 'the client can try again; godwit status shows an alarm if the database of auth.sql fails',
  userSettings: 'check the user with godwit users ls, and its tenant in the section tenants',
  logInAgain: 'the user or the log-in settings have changed; check them with godwit users ls',
  logInsWait: 'the client can try again; godwit events --type refused lists the clients whose log-ins fail',
  certificateExpired: 'give the device a new certificate from a CA in listeners.tls.ca',
  certificateNotYetValid:
    'check the clocks of the broker and the CA, or give the device a certificate from a CA in listeners.tls.ca that is valid now',
  revoked: 'give the client a new certificate, or remove its certificate from listeners.tls.crl',
  hook: 'a hook of the host program decides this, within limits.hookSeconds',
  banned: 'godwit bans ls shows the ban, and godwit bans rm removes it',
  // Client ids and sessions.
  clientIdBytes: raise('limits.clientIdBytes'),
  requiredClientId: 'give the client an id, or turn listeners.requireClientId off',
  userAsClientId: 'give the client a user name, or turn listeners.userNameAsClientId off',
  foreignSession:
    'delete the old session with godwit sessions rm CLIENT (or set auth.sameClientId to takeover or separate)',
  kicked:
    'an operator has ended the connection with godwit sessions kick or godwit sessions rm; the client can connect again',
  // Permissions.
  publish: allow('publish'),
  retain: allow('publish,retain'),
  will: allow('publish,retain,will'),
  subscribe: allow('subscribe,receive'),
  shared: `${allow('subscribe,shared,receive')}. Rules name the filter without $share/GROUP/`,
  consume: `${allow('subscribe', 'ADDRESS')}. ${consumerRules}`,
  consumeInGroup: `${allow('subscribe,shared', 'ADDRESS')}. ${consumerRules}`,
  receive: `${allow('receive')}. Rules match message topics, not the queue or stream`,
  deniedByRule: 'find the deciding rule with godwit acl test, and remove it with godwit acl rm',
  reservedTopic: 'let the client use a topic that does not begin with $; godwit acl test checks a topic',
  // Limits.
  packetBytes: raise('limits.packetBytes'),
  connectBytes: raise('limits.packetBytesBeforeConnect'),
  payloadBytes: raise('limits.payloadBytes'),
  userProperties: raise('limits.userProperties or limits.userPropertyBytes'),
  subscriptions: raise('limits.subscriptionsPerSession'),
  connectSeconds: raise('limits.connectSeconds'),
  stallSeconds: `check why the client does not read, or ${raise('limits.stallSeconds')}`,
  unacknowledged:
    'let the client acknowledge every message, also one that it fails to handle; godwit sessions queue peek shows those that wait',
  memory: raise('memory.limitBytes'),
  heap: 'the heap of Node.js is fuller than memory.limitBytes: raise --max-old-space-size in NODE_OPTIONS, and restart the broker',
  openFiles: 'raise the limit of open files, which godwit doctor shows, and restart the broker',
  diskFull: 'free space on the volume of the data directory; godwit doctor shows how much is left',
  replicaUnreachable: 'repair the database; godwit replica status shows its state',
  destinationFull:
    'consume its messages, or raise its maxBytes or maxMessages; godwit queues show, godwit streams show and godwit outputs show give the figures',
  destinationSpace: 'remove its messages, or raise the limit that the alarm limit in godwit status names',
  subscriberFull:
    'find the subscriber with godwit events --type limit, and raise the limit that the event names, or change overflow',
  // Clusters, queues and streams.
  nodeUnreachable:
    'start the node that godwit cluster status shows as missing; use godwit cluster evict only if it is lost, and no takeover runs',
  nodeQueueFull:
    'check the nodes with godwit cluster status, or raise cluster.handoffMessages and cluster.handoffBytes',
  destinationAbsent:
    'check with godwit cluster status that all nodes run, and give each node the same definition of the queue, stream or output',
  noDestination: 'create it with godwit queues add or godwit streams add',
  destinationFilter: 'correct the filter in the client; godwit queues show and godwit streams show give the stored one',
  storedOffsets: 'remove unused groups, which godwit streams show lists, or raise limits.sessionBytes',
  earlierRefusal: 'remove the cause of the earlier refusal, which godwit events --type refused shows',
  streamFull:
    'delete records or topics, or raise the limit that the reason names; godwit streams show gives the figures',
  kafkaSizes: raise('limits.packetBytes or limits.payloadBytes'),
  kafkaTopic: `create the topic with godwit streams add or with an admin client of Kafka, or set listeners.autoCreateTopics, ${reload}`,
  kafkaTopicRefused: 'remove the cause, or create the topic with godwit streams add',
  kafkaDeviceStream:
    'write without a transaction, or to a topic without a filter; godwit streams show gives the filter',
  kafkaProducer: 'change this setting of the producer; godwit events --type refused names the producers',
  kafkaRecords:
    'correct the producer, or change the settings of the topic; godwit streams show says whether it is compacted',
  // Before CONNECT.
  tls: 'check that the client uses TLS and trusts listeners.tls.cert, and that this file contains the intermediate certificates; with a pre-shared key, check that key',
  tlsVersion:
    'update the client or its modem: the oldest version is TLS 1.2, or 1.3 if listeners.tls.minVersion says so',
  tlsCipher:
    'if the client supports only RSA, put a certificate with an RSA key into listeners.tls.cert; otherwise add a suite of the client to listeners.tls.ciphers',
  psk: 'give the client an identity and its key from listeners.tls.psk.file; godwit config reload reads that file again',
  tlsNotUsed: 'turn TLS on in the client, or let it use a port without TLS in listeners.url',
  tlsTrust:
    'check that listeners.tls.cert is valid for the host name and contains the intermediate certificates, and that the client trusts its authority and has the right time',
  tlsNoClientCertificate: 'give the client a certificate and its key, or set listeners.tls.requestCert to optional',
  tlsClientCertificate: 'give the client a valid certificate from an authority in listeners.tls.ca',
  tlsRevocationList: 'put a current revocation list for each authority of the client into listeners.tls.crl',
  webSocket:
    'let the client use the path in listeners.url and the subprotocol mqtt; a web page must be in listeners.origins',
  givenStream:
    'pass authenticate or allowPublic: true to createBroker, or give its configuration a log-in such as auth.users',
  givenOrigin:
    'add the origin of the page to the option origins of createBroker, which has the form of listeners.origins',
  proxyCertificate: 'give the client a valid certificate, or correct the TLS settings of the proxy in listeners.proxy',
  proxy: 'let the proxy send a valid header with the address of the client, or remove the proxy from listeners.proxy',
  wrongListener: 'let the client use the port and the protocol of a listener in listeners.url',
  faultyClient: 'correct the client; godwit trace client CLIENT shows what it sends',
} as const

/** The remedy for a limit whose key is only known when the broker runs. */
export const raiseLimit = raise

/** A temporary refusal. @param remedy default: to raise the limit that `why` names */
export function noCapacity(why: string, remedy?: string): Refusal {
  return { reason: Reason.quotaExceeded, message: why, facts: { remedy }, isTemporary: true }
}

/** @param user the user of the session, whom the client must not learn. Undefined: only another node knows it */
export function foreignSession(user?: string): Refusal {
  const message = 'the session of this client id belongs to another user'
  const detail = user === undefined ? undefined : `${message}: ${JSON.stringify(user)}`
  return { reason: Reason.clientIdNotValid, message, facts: { detail, remedy: remedies.foreignSession } }
}

const transaction = 'let the client begin the transaction again; limits.transactionSeconds limits its time'
const shutdown = 'the client can connect again when godwit status shows a node as ready'

/** The remedies of refusals that name none. The broker does not send the other reason codes. */
const remediesByReason = new Map<Reason, string>([
  [Reason.unspecifiedError, 'the client can try again; godwit status shows the nodes and their alarms'],
  [Reason.implementationError, transaction],
  [Reason.notAuthorized, remedies.deniedByRule],
  [Reason.badUserNameOrPassword, remedies.password],
  [Reason.serverUnavailable, remedies.nodeUnreachable],
  [Reason.serverBusy, remedies.memory],
  [Reason.banned, remedies.banned],
  [Reason.serverShuttingDown, shutdown],
  [Reason.serverMoved, shutdown],
  [Reason.useAnotherServer, shutdown],
  [Reason.badAuthenticationMethod, 'let the client log in with a password, or turn auth.scram on for SCRAM-SHA-256'],
  [
    Reason.keepAliveTimeout,
    'check the network, or give the client a longer keep alive; limits.keepAliveSeconds limits it for MQTT 5',
  ],
  [
    Reason.sessionTakenOver,
    'if two devices share this id, give each its own; godwit events --type taken-over shows their addresses',
  ],
  [Reason.topicAliasInvalid, `correct the client, or ${raise('limits.topicAliases')}`],
  [Reason.packetTooLarge, remedies.packetBytes],
  [Reason.messageRateTooHigh, raise('rates.client, rates.user or the rates of the tenant')],
  // The texts of `Quota` name the key of their limit.
  [Reason.quotaExceeded, raise('the limit that the reason names, or limits.sharePercent for a share of it')],
  [Reason.administrativeAction, remedies.kicked],
  [Reason.retainNotSupported, 'turn listeners.retainAvailable on'],
  [Reason.qosNotSupported, raise('listeners.maxQos')],
  [Reason.maximumConnectTime, 'give the client a new token or certificate; auth.jwt and auth.certificate check them'],
])

/** All other reason codes mean that a client has sent something invalid. */
export function remedyFor(reason: Reason): string {
  return remediesByReason.get(reason) ?? remedies.faultyClient
}
