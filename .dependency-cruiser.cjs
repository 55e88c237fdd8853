// The order of the source code. It also applies to imports of types.
// Only src/base/platform, src/cli and src/main.ts may touch Node's I/O, clock or randomness.

/** The groups, from the top. A group imports only from the lines below its own, so groups cannot form a cycle. */
const groups = [
  ['cli', 'library'],
  ['node'],
  ['admin'],
  ['outputs'],
  ['cluster', 'protocols', 'fleet'],
  ['broker'],
  ['destinations'],
  ['clients'],
  ['coordination'],
  ['sessions', 'retain'],
  ['store'],
  ['mqtt', 'routing', 'payloads'],
  ['base'],
]

/**
 * The modules of a group, in an order with the same meaning. The name of the group stands for the rest of its folder. Where it is
 * missing, a new file or folder must be added here.
 */
const modulesOf = {
  cli: [['main.ts'], ['cli']],
  library: [['library/testing'], ['index.ts', 'library/aedes'], ['library/embedded'], ['library/client']],
  node: [['node'], ['node/config']],
  admin: [['admin', 'admin/web'], ['admin/api']],
  outputs: [['outputs/bridges'], ['outputs']],
  protocols: [['protocols/stomp'], ['protocols/kafka', 'protocols/amqp']],
  broker: [['broker'], ['broker/publish'], ['broker/rewrite']],
  fleet: [['fleet'], ['fleet/commands'], ['fleet/sparkplug', 'fleet/devices']],
  clients: [
    ['clients/statistics'],
    ['clients/broker-services.ts'],
    ['clients/limits', 'clients/access'],
    ['clients/monitoring'],
    ['clients/connections'],
  ],
  coordination: [['coordination/collections'], ['coordination/tables', 'coordination/quorum'], ['coordination/port']],
  store: [['store/replica'], ['store']],
  payloads: [['payloads/expressions'], ['payloads/formats']],
  base: [['base/platform', 'base/quotas'], ['base/util'], ['base/message', 'base/host.ts', 'base/version.ts']],
}

/** Imports that the order would allow, but that must not exist. */
const exclusions = [
  { from: ['mqtt'], to: 'base/platform', comment: 'The protocol gets its sockets from outside' },
  { from: ['sessions', 'retain'], to: 'store/replica', comment: 'They use the port of the store' },
  { from: ['outputs', 'outputs/bridges'], to: 'cluster', comment: 'Outputs use the port of the cluster' },
  { from: ['node/config'], to: 'admin', comment: 'The configuration shares only the schemas of admin/api' },
]

const membersOf = (group) => modulesOf[group]?.flat() ?? [group]
const modules = groups.flat().flatMap(membersOf)

/** The files of a module, without those of the modules in its folder. */
function path(name) {
  if (name.endsWith('.ts')) return `^src/${name.replace('.', '\\.')}$`
  const inner = modules.filter((other) => other.startsWith(`${name}/`)).map((other) => other.slice(name.length + 1))
  return `^src/${name}/${inner.map((folder) => `(?!${folder}/)`).join('')}`
}

/** One rule for each name, against imports from its own line and the lines above. */
function orderRules(kind, lines, pathsOf) {
  return lines.flatMap((line, index) =>
    line.flatMap((name) => {
      const notBelow = lines
        .slice(0, index + 1)
        .flat()
        .filter((other) => other !== name)
      if (notBelow.length === 0) return []
      return {
        name: `${kind}-${name}`,
        comment: `${name} must not import from ${notBelow.join(', ')}`,
        severity: 'error',
        from: { path: pathsOf(name) },
        to: { path: notBelow.flatMap(pathsOf) },
      }
    }),
  )
}

const withoutSchemas =
  '^src/(admin/api/(access-changes|admin-problem|fetch|attribute-conditions|control-characters|conversion-text|csv-text|declaration-text|device-csv|device-import|gateway-refusal|impact|index|paths|scopes|verdict|alarm-kinds|letter-reasons|name-proofs|natural-order|new-fields|rewind-text|node-state|queue-text|resend|token-text|units)|base/message/(publisher-source|pasted-argument)|base/util/(natural-order|quantities)|outputs/postgres/(alter-table|conversion-text)|sessions/(losses|unlimited-queue))\\.ts$'
/** What `godwit/client` loads besides its own folder. */
const ofClient =
  '^src/(admin/(methods|\\w+/methods|http/(requests|route-methods)|api/(access-changes|admin-problem|fetch|index|live-positions|paths|units|verdict))|base/util/(attempt|back-off|quantities))\\.ts$'
const kafkaFormats =
  '^src/protocols/kafka/(wire/|tables/|records/(write-batch|batch-format|crc32c|compression|bounded))'

module.exports = {
  required: [
    {
      name: 'belongs-to-a-group',
      comment: 'Move the file into a group, or add its folder to the order in .dependency-cruiser.cjs',
      severity: 'error',
      module: { path: '^src/', pathNot: modules.map(path) },
      // No import matches this, so each such file is reported, even one without imports.
      to: { path: '^$' },
    },
  ],
  forbidden: [
    ...orderRules('group', groups, (group) => membersOf(group).map(path)),
    ...Object.values(modulesOf).flatMap((lines) => orderRules('module', lines, (name) => [path(name)])),
    ...exclusions.map(({ from, to, comment }) => ({
      name: `${from[0]}-without-${to}`,
      comment,
      severity: 'error',
      from: { path: from.map(path) },
      to: { path: path(to) },
    })),
    {
      name: 'kafka-handlers-stay-unloaded',
      comment: 'The Kafka output shares the tables and the formats of the listener, but none of its handlers',
      severity: 'error',
      from: { path: [path('cluster'), path('outputs'), kafkaFormats] },
      to: { path: path('protocols/kafka'), pathNot: kafkaFormats, dependencyTypesNot: ['type-only'] },
    },
    {
      name: 'amqp-stays-unloaded',
      comment: 'Only an AMQP or STOMP listener loads this code',
      severity: 'error',
      from: { path: '^src/', pathNot: [path('protocols/amqp'), path('protocols/stomp')] },
      to: {
        path: [path('protocols/amqp'), path('protocols/stomp')],
        dependencyTypesNot: ['type-only', 'dynamic-import'],
      },
    },
    {
      name: 'stomp-uses-only-the-model',
      comment: 'STOMP shares the queues and exchanges of AMQP, but none of its channels or frames',
      severity: 'error',
      from: { path: path('protocols/stomp') },
      to: { path: path('protocols/amqp'), pathNot: '^src/protocols/amqp/(model/|wire/errors)' },
    },
    {
      name: 'dashboard-uses-the-admin-api',
      comment: 'The dashboard runs in a browser. It uses only the contract of the admin API',
      severity: 'error',
      from: { path: path('admin/web') },
      to: { path: '^src/', pathNot: [path('admin/web'), path('admin/api')] },
    },
    {
      name: 'dashboard-is-not-imported',
      comment: 'The broker serves the dashboard as files',
      severity: 'error',
      from: { path: '^src/', pathNot: path('admin/web') },
      to: { path: path('admin/web') },
    },
    {
      name: 'dashboard-loads-no-schemas',
      comment: 'Schemas would add zod to the bundle, so only their types may be imported',
      severity: 'error',
      from: { path: [path('admin/web'), withoutSchemas] },
      to: { path: '^src/', pathNot: [path('admin/web'), withoutSchemas], dependencyTypesNot: ['type-only'] },
    },
    {
      name: 'client-loads-no-broker',
      comment: 'godwit/client runs in the programs of users, with their copy of mqtt.js',
      severity: 'error',
      from: { path: [path('library/client'), ofClient] },
      to: { pathNot: [path('library/client'), ofClient], dependencyTypesNot: ['type-only'] },
    },
    {
      name: 'no-circular',
      severity: 'error',
      from: {},
      to: { circular: true, viaOnly: { dependencyTypesNot: ['type-only'] } },
    },
    {
      name: 'only-the-platform-touches-node',
      severity: 'error',
      from: { path: '^src/', pathNot: ['^src/base/platform/', '^src/cli/', '^src/main\\.ts$'] },
      to: { dependencyTypes: ['core'], pathNot: ['^(node:)?(buffer|url)$'] },
    },
  ],
  options: {
    tsPreCompilationDeps: true,
    tsConfig: { fileName: 'tsconfig.json' },
    doNotFollow: { path: 'node_modules' },
  },
}
