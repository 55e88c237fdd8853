// The codes in the field `error` of a failed request, and the routes that return each. It imports only types.
import type { paths } from './paths.ts'

export const codesByStatus = {
  400: ['malformed', 'too-large', 'expired'],
  401: ['unauthorized'],
  403: ['scope', 'limited', 'host', 'origin', 'address', 'banned'],
  404: [
    'not-found',
    'no-such-ban',
    'no-such-binding',
    'no-such-change',
    'no-such-command',
    'no-such-device',
    'no-such-exchange',
    'no-such-group',
    'no-such-message',
    'no-such-node',
    'no-such-output',
    'no-such-partition',
    'no-such-queue',
    'no-such-rule',
    'no-such-session',
    'no-such-stream',
    'no-such-token',
    'no-such-transaction',
    'no-such-user',
  ],
  405: ['method'],
  409: [
    'ambiguous',
    'ambiguous-certificate',
    'cannot-pause',
    'cannot-resume',
    'changed',
    'committed',
    'configured',
    'database',
    'deletes-messages',
    'ended',
    'exists',
    'expired',
    'full',
    'has-old-password',
    'in-use',
    'invalid-configuration',
    'key-reused',
    'moving',
    'name-taken',
    'nameless',
    'needs-force',
    'never-seen',
    'no-amqp-listener',
    'no-buffer',
    'no-certificate',
    'no-cluster',
    'no-recipients',
    'no-replica',
    'not-allowed',
    'not-configured',
    'not-possible',
    'not-published',
    'not-staged',
    'offline',
    'older-nodes',
    'other-certificate',
    'partly-accepted',
    'pending',
    'queue-full',
    'read-only',
    'refused',
    'removed',
    'resumed',
    'retained-full',
    'too-many-bans',
    'too-many-traces',
    'unavailable',
    'unsent',
    'would-lose',
  ],
  415: ['content-type'],
  429: ['delayed', 'too-many-waits'],
  500: ['failed'],
  503: [
    'busy',
    'disk-full',
    'not-accepted',
    'not-confirmed',
    'not-loaded',
    'not-ready',
    'not-stored',
    'overloaded',
    'replica-unreachable',
    'stopping',
    'too-many-viewers',
    'unavailable',
  ],
  504: ['incomplete', 'no-answer', 'unconfirmed', 'unknown-answer'],
} as const

export type RestErrorCode = (typeof codesByStatus)[keyof typeof codesByStatus][number]

/** The codes of the REST API, and those that only the Node.js library has. */
export type ErrorCode =
  | RestErrorCode
  // An embedded broker.
  | 'closed'
  // `connect`
  | 'unreachable'
  | 'outcome-unknown'
  | 'bad-response'
  // `commands.call`
  | 'timed-out'
  | 'command-failed'
  | 'answer-too-large'

type Codes = readonly RestErrorCode[]

/** The codes that follow from the kind of a route, whatever its handler does. Here, `unavailable` has the status 503. */
export const commonCodes = {
  any: ['malformed', 'host', 'address', 'content-type', 'failed', 'not-loaded', 'overloaded'],
  authenticated: ['unauthorized', 'scope', 'limited', 'origin', 'banned', 'delayed', 'unavailable'],
  forwarded: ['no-such-node', 'no-answer'],
  paged: ['unknown-answer'],
  previewed: ['changed'],
} as const satisfies Record<string, Codes>

const stored: Codes = ['full', 'not-stored']
const storeFull: Codes = ['disk-full', 'replica-unreachable']
const published: Codes = [...stored, ...storeFull, 'too-large', 'retained-full']
const batch: Codes = ['not-accepted', 'partly-accepted', 'not-stored']
const accessChange: Codes = [...stored, 'busy', 'not-possible', 'read-only', 'exists']
const userChange: Codes = [...accessChange, 'no-such-user', 'has-old-password', 'deletes-messages']
const device: Codes = ['no-such-device', 'ambiguous']
const command: Codes = ['no-such-command', 'ambiguous']
const commandDraft: Codes = [
  ...device,
  ...storeFull,
  'no-such-command',
  'too-large',
  'name-taken',
  'key-reused',
  'full',
  'stopping',
]
const session: Codes = ['no-such-session']
const addToSession: Codes = [...session, ...batch, 'not-allowed']
const exchangeChange: Codes = [...stored, 'no-amqp-listener', 'refused']
const bindingChange: Codes = [...exchangeChange, 'no-such-exchange', 'no-such-queue']
const clusterChange: Codes = ['no-cluster', 'not-possible']
const output: Codes = ['no-such-output', 'not-configured', 'removed']
const outputChange: Codes = [...output, ...stored, 'moving']
const definitionChange: Codes = [...stored, 'not-possible', 'read-only', 'unconfirmed']
const draft: Codes = ['no-such-output', 'busy', 'database', 'not-possible']
const partition: Codes = ['no-such-partition', 'pending', 'moving', 'unavailable']
const partitionChange: Codes = [...partition, ...stored, 'incomplete']
const stream: Codes = ['no-such-stream', ...partition]
const streamChange: Codes = ['no-such-stream', ...partitionChange]

function destinationCodes(missing: 'no-such-queue' | 'no-such-stream') {
  return {
    show: [missing, ...partition],
    set: [missing, ...partitionChange, 'configured', 'deletes-messages'],
    delete: [missing, ...partitionChange, 'configured'],
    add: [missing, ...partitionChange, 'too-large', 'expired'],
    peek: [missing, ...partition],
  } as const
}

/** The codes of each handler. A route without a row has only the common ones. */
export const routeCodes: {
  readonly [Group in keyof typeof paths]?: { readonly [Name in keyof (typeof paths)[Group]]?: Codes }
} = {
  health: { ready: ['not-ready'], readyz: ['not-ready'] },
  access: {
    addUser: userChange,
    updateUser: userChange,
    deleteUser: userChange,
    importUsers: userChange,
    updateGroup: userChange,
    deleteGroup: [...userChange, 'no-such-group'],
    addRule: [...accessChange, 'no-such-rule'],
    deleteRule: [...accessChange, 'no-such-rule'],
    test: session,
    apply: [...userChange, 'no-such-rule'],
    preview: [...userChange, 'no-such-rule'],
  },
  userCsv: { import: userChange },
  tokens: {
    add: [...stored, 'exists', 'older-nodes'],
    delete: [...stored, 'no-such-token', 'not-confirmed'],
  },
  bans: { add: [...stored, 'too-many-bans', 'needs-force'], delete: [...stored, 'no-such-ban'] },
  cluster: {
    routes: ['no-cluster'],
    leave: [...clusterChange, 'would-lose'],
    drain: clusterChange,
    moveClients: clusterChange,
    evict: clusterChange,
  },
  commands: {
    send: [...commandDraft, 'no-recipients', 'resumed', 'too-many-waits', 'not-stored'],
    preview: commandDraft,
    show: command,
    devices: command,
    ofDevice: device,
    cancel: [...command, ...stored],
    pause: [...command, ...stored, 'cannot-pause', 'not-confirmed'],
    resume: [...command, ...stored, 'cannot-resume'],
  },
  config: {
    reload: ['invalid-configuration'],
    apply: ['invalid-configuration'],
    deleteMissingUsers: [...stored, 'not-possible'],
  },
  deadLetters: {
    show: ['no-such-message'],
    delete: ['no-such-message'],
    publish: [...published, 'no-such-message', 'not-allowed', 'not-published'],
    replayAll: stored,
    deleteAll: stored,
  },
  delayed: { show: ['no-such-message'], delete: ['no-such-message'], deleteAll: stored },
  desired: {
    show: ['no-such-change'],
    set: [...device, ...stored, 'not-configured', 'older-nodes'],
    delete: [...stored, 'no-such-change'],
    unset: [...device, ...stored, 'no-such-change'],
    resume: stored,
    resumeChange: [...stored, 'no-such-change', 'not-staged'],
  },
  devices: {
    show: device,
    set: [...device, ...stored, 'nameless'],
    delete: [...device, ...stored, 'nameless', 'never-seen'],
    revoke: [
      ...device,
      ...stored,
      'nameless',
      'no-certificate',
      'ambiguous-certificate',
      'other-certificate',
      'too-many-bans',
      'not-confirmed',
    ],
  },
  declaredQueues: { add: exchangeChange },
  exchanges: { add: exchangeChange, delete: [...exchangeChange, 'no-such-exchange'], route: ['no-such-exchange'] },
  bindings: { add: bindingChange, delete: [...bindingChange, 'no-such-binding'] },
  live: { feed: ['too-many-viewers'] },
  logIn: { create: commonCodes.authenticated },
  diagnostics: { why: session, whyPublisher: session },
  topics: { stored: stream },
  sessionQueue: {
    showByPath: session,
    addByPath: addToSession,
    purgeByPath: [...session, ...stored],
    show: session,
    add: addToSession,
    purge: [...session, ...stored],
  },
  replica: { rebuild: ['no-replica'] },
  retained: {
    get: ['no-such-message'],
    set: [...published, 'expired'],
    delete: [...storeFull, 'not-stored', 'no-such-message'],
    deleteAll: [...storeFull, 'not-stored'],
  },
  messages: { publish: batch },
  sessions: {
    showByPath: session,
    disconnectByPath: [...session, 'offline'],
    deleteByPath: [...session, ...stored],
    show: session,
    disconnect: [...session, 'offline'],
    delete: [...session, ...stored],
    deleteAll: stored,
    drain: clusterChange,
  },
  traces: { start: ['too-many-traces'] },
  storedOutputs: {
    show: ['no-such-output', 'read-only'],
    samples: ['no-such-output'],
    create: [...definitionChange, 'exists', 'unsent'],
    update: [...definitionChange, 'no-such-output', 'changed'],
    remove: [...definitionChange, 'no-such-output'],
    propose: draft,
    preview: draft,
    checkTable: draft,
    createTable: draft,
  },
  outputs: {
    show: output,
    pause: outputChange,
    resume: outputChange,
    rewind: outputChange,
    rewindEffect: output,
    delete: [...outputChange, 'configured'],
    add: [...outputChange, 'no-buffer', 'too-large', 'expired'],
    test: output,
    preview: output,
  },
  kafkaTransactions: { abort: ['no-such-transaction', 'committed', 'not-stored'] },
  queues: { ...destinationCodes('no-such-queue'), purge: ['no-such-queue', ...partitionChange] },
  streams: {
    ...destinationCodes('no-such-stream'),
    groups: stream,
    resetGroup: [...streamChange, 'no-such-group'],
    rewindGroup: [...streamChange, 'no-such-group'],
    deleteGroup: [...streamChange, 'no-such-group', 'in-use'],
    trim: streamChange,
    replay: [...stream, ...session],
  },
}
