// The method and path of each route. The commands and the dashboard load this table without the schemas, so it imports nothing.

export interface RouteAddress {
  readonly method: 'GET' | 'POST' | 'PUT' | 'DELETE'
  /** Parameters as `:name`. */
  readonly path: string
  /** Only for a request with a body: the fields that are sent in the query instead. */
  readonly inQuery?: readonly string[]
}

export const apiPrefix = '/v1/'

const get = (path: string): RouteAddress => ({ method: 'GET', path })
const remove = (path: string): RouteAddress => ({ method: 'DELETE', path })
const post = (path: string, inQuery = ['node']): RouteAddress => ({ method: 'POST', path, inQuery })
const put = (path: string, inQuery = ['node']): RouteAddress => ({ method: 'PUT', path, inQuery })

const ofPartition = ['node', 'partition']

function destinationPaths(all: string) {
  return {
    list: get(all),
    show: get(`${all}/:name`),
    set: put(`${all}/:name`, ['deleteMessages', 'dryRun']),
    delete: remove(`${all}/:name`),
    add: post(`${all}/:name/messages`, ofPartition),
    peek: get(`${all}/:name/messages`),
  }
}

export const paths = {
  health: { ready: get('/ready'), readyz: get('/readyz'), live: get('/livez') },
  openApi: { read: get('/v1/openapi.json') },
  access: {
    users: get('/v1/users'),
    addUser: post('/v1/users'),
    updateUser: post('/v1/users/update'),
    deleteUser: post('/v1/users/delete'),
    importUsers: post('/v1/users/import'),
    exportUsers: post('/v1/users/export'),
    removedUsers: post('/v1/users/removed'),
    authentication: get('/v1/users/authentication'),
    groups: get('/v1/groups'),
    updateGroup: post('/v1/groups/update'),
    deleteGroup: post('/v1/groups/delete'),
    rules: get('/v1/permissions'),
    addRule: post('/v1/permissions'),
    deleteRule: post('/v1/permissions/delete'),
    test: get('/v1/permissions/test'),
    apply: post('/v1/access/apply'),
    preview: post('/v1/access/preview'),
  },
  userCsv: { read: post('/v1/users/csv/read'), import: post('/v1/users/csv/import') },
  tokens: { list: get('/v1/tokens'), add: post('/v1/tokens'), delete: post('/v1/tokens/delete') },
  bans: { list: get('/v1/bans'), add: post('/v1/bans'), delete: post('/v1/bans/delete'), loops: get('/v1/bans/loops') },
  cluster: {
    status: get('/v1/cluster'),
    routes: get('/v1/cluster/routes'),
    inventory: get('/v1/cluster/inventory'),
    leave: post('/v1/cluster/leave'),
    drain: post('/v1/cluster/drain'),
    moveClients: post('/v1/cluster/move-clients'),
    evict: post('/v1/cluster/evict', []),
  },
  partitions: { rebalance: post('/v1/cluster/rebalance') },
  commands: {
    send: post('/v1/commands'),
    preview: post('/v1/command-previews'),
    list: get('/v1/commands'),
    show: get('/v1/commands/:id'),
    devices: get('/v1/commands/:id/devices'),
    ofDevice: get('/v1/devices/:id/commands'),
    cancel: post('/v1/commands/:id/cancel'),
    pause: post('/v1/commands/:id/pause'),
    resume: post('/v1/commands/:id/resume'),
  },
  config: {
    show: get('/v1/config'),
    reload: post('/v1/config/reload'),
    apply: post('/v1/config/apply'),
    deleteMissingUsers: post('/v1/config/missing-users/delete'),
  },
  logLevel: { show: get('/v1/log-level'), set: put('/v1/log-level') },
  deadLetters: {
    list: get('/v1/dead-letters'),
    counts: get('/v1/dead-letter-counts'),
    show: get('/v1/dead-letters/:id'),
    delete: remove('/v1/dead-letters/:id'),
    publish: post('/v1/dead-letters/:id/publish'),
    replayAll: post('/v1/dead-letters/replay'),
    deleteAll: post('/v1/dead-letters/delete'),
  },
  delayed: {
    list: get('/v1/delayed'),
    show: get('/v1/delayed/:id'),
    delete: remove('/v1/delayed/:id'),
    deleteAll: post('/v1/delayed/delete'),
  },
  desired: {
    list: get('/v1/desired'),
    settings: get('/v1/desired-settings'),
    show: get('/v1/desired/:id'),
    set: post('/v1/desired'),
    delete: remove('/v1/desired/:id'),
    unset: post('/v1/desired/delete'),
    resume: post('/v1/desired/resume'),
    resumeChange: post('/v1/desired/:id/resume'),
  },
  devices: {
    list: get('/v1/devices'),
    summary: get('/v1/device-counts'),
    show: get('/v1/devices/:id'),
    set: post('/v1/devices/:id/attributes', ['node', 'tenant', 'user']),
    delete: remove('/v1/devices/:id'),
    revoke: post('/v1/devices/:id/revoke', ['node', 'tenant', 'user']),
  },
  declaredQueues: { add: post('/v1/declared-queues') },
  exchanges: {
    list: get('/v1/exchanges'),
    add: post('/v1/exchanges'),
    delete: post('/v1/exchanges/delete'),
    route: get('/v1/exchanges/route'),
  },
  bindings: { list: get('/v1/bindings'), add: post('/v1/bindings'), delete: post('/v1/bindings/delete') },
  events: { list: get('/v1/events') },
  stats: { tenants: get('/v1/tenants'), refusals: get('/v1/refusals') },
  history: { read: get('/v1/history'), nodes: get('/v1/history/nodes') },
  live: { feed: get('/v1/live'), sample: get('/v1/live/sample') },
  logIn: {
    create: post('/v1/login'),
    methods: get('/v1/login/methods'),
    show: get('/v1/login'),
    delete: remove('/v1/login'),
    code: post('/v1/login/codes'),
  },
  diagnostics: {
    why: get('/v1/why'),
    whyPublisher: get('/v1/why/publisher'),
    accounting: get('/v1/accounting'),
    clientAccounting: get('/v1/accounting/clients'),
    slow: get('/v1/slow'),
    status: get('/v1/status'),
    top: get('/v1/top'),
  },
  metrics: { read: get('/metrics') },
  topics: {
    list: get('/v1/topics'),
    search: get('/v1/topics/search'),
    recent: get('/v1/topics/recent'),
    stored: get('/v1/streams/:name/values'),
  },
  sessionQueue: {
    showByPath: get('/v1/sessions/:id/queue'),
    addByPath: post('/v1/sessions/:id/queue', ['node', 'tenant', 'user']),
    purgeByPath: remove('/v1/sessions/:id/queue'),
    show: post('/v1/session/queue/show', ['node', 'payload']),
    add: post('/v1/session/queue/add'),
    purge: post('/v1/session/queue/purge'),
  },
  replica: { status: get('/v1/replica'), rebuild: post('/v1/replica/rebuild') },
  retained: {
    get: get('/v1/retained/message'),
    set: put('/v1/retained/message', ['node', 'topic', 'tenant']),
    delete: remove('/v1/retained/message'),
    list: get('/v1/retained'),
    deleteAll: remove('/v1/retained'),
  },
  messages: { publish: post('/v1/messages') },
  sessions: {
    list: get('/v1/sessions'),
    showByPath: get('/v1/sessions/:id'),
    disconnectByPath: post('/v1/sessions/:id/disconnect', ['node', 'tenant', 'user']),
    deleteByPath: remove('/v1/sessions/:id'),
    show: post('/v1/session/show'),
    disconnect: post('/v1/session/disconnect'),
    delete: post('/v1/session/delete'),
    disconnectAll: post('/v1/sessions/disconnect'),
    deleteAll: post('/v1/sessions/delete'),
    drain: post('/v1/sessions/drain'),
  },
  subscriptions: { list: get('/v1/subscriptions'), match: get('/v1/subscriptions/match') },
  traces: { start: post('/v1/trace'), read: get('/v1/trace') },
  storedOutputs: {
    connectors: get('/v1/connectors'),
    list: get('/v1/stored-outputs'),
    show: get('/v1/stored-outputs/:name'),
    nodes: get('/v1/stored-outputs/:name/nodes'),
    samples: get('/v1/stored-outputs/:name/samples'),
    create: post('/v1/stored-outputs'),
    update: put('/v1/stored-outputs/:name'),
    remove: remove('/v1/stored-outputs/:name'),
    propose: post('/v1/output-drafts/propose'),
    preview: post('/v1/output-drafts/preview'),
    checkTable: post('/v1/output-drafts/check-table'),
    createTable: post('/v1/output-drafts/create-table'),
  },
  outputs: {
    list: get('/v1/outputs'),
    show: get('/v1/outputs/:name'),
    pause: post('/v1/outputs/:name/pause'),
    resume: post('/v1/outputs/:name/resume'),
    rewind: post('/v1/outputs/:name/rewind'),
    rewindEffect: get('/v1/outputs/:name/rewind'),
    delete: remove('/v1/outputs/:name'),
    add: post('/v1/outputs/:name/messages'),
    test: post('/v1/outputs/:name/test'),
    preview: get('/v1/outputs/:name/preview'),
    why: post('/v1/why/outputs'),
  },
  kafkaTransactions: { list: get('/v1/kafka/transactions'), abort: post('/v1/kafka/transactions/abort') },
  queues: { ...destinationPaths('/v1/queues'), purge: remove('/v1/queues/:name/messages') },
  streams: {
    ...destinationPaths('/v1/streams'),
    groups: get('/v1/streams/:name/groups'),
    resetGroup: post('/v1/streams/:name/groups/reset', ofPartition),
    rewindGroup: post('/v1/streams/:name/groups/rewind', ofPartition),
    deleteGroup: post('/v1/streams/:name/groups/delete', ofPartition),
    trim: post('/v1/streams/:name/trim', ofPartition),
    replay: post('/v1/streams/:name/replay'),
  },
}
