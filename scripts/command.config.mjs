// Rolldown configuration that bundles the `godwit` command and the library into their entry files and dist/command/. Node needs twice
// as long to start a broker from its hundreds of single modules. Those are for tests and benchmarks, and are not in the package.
import { readdirSync, readFileSync } from 'node:fs'
import { join, relative, resolve, sep } from 'node:path'
import { v8Plugins } from './v8-plugins.mjs'

/**
 * A library under `devDependencies` is bundled, and one under `dependencies` is installed. Only these are both: programs need
 * them for `godwit/client` and its types, and the broker and `godwit pub` would start more slowly with the installed files.
 */
const alsoBundled = ['mqtt', 'mqtt-packet']
const { dependencies } = JSON.parse(readFileSync('package.json', 'utf8'))

const compiledPath = (id) => relative('src', id).replaceAll(sep, '/').replace(/\.ts$/, '.js')

/** Modules find files relative to `import.meta.url`, so it remains the URL of the single module, even where that is not installed. */
const moduleUrls = {
  name: 'module-urls',
  transform: {
    filter: { id: /\.ts$/, code: 'import.meta.url' },
    handler(code, id) {
      return code.replaceAll('import.meta.url', `new URL('../${compiledPath(id)}', import.meta.url).href`)
    },
  },
}

/** V8 keeps the text of each file, with two bytes for each character if a single one is above U+00FF. */
const asciiOnly = {
  name: 'ascii-only',
  generateBundle(_, files) {
    const escape = (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`
    for (const file of Object.values(files))
      if (file.type === 'chunk') file.code = file.code.replace(/[\u0080-\uffff]/g, escape)
  },
}

/**
 * mqtt.js uses mqtt-packet 9, whose parser needs only the list of `bl`. The main file of `bl` would add a copy of Node's streams,
 * with 0.2 MB of code.
 */
const plainBufferList = {
  name: 'plain-buffer-list',
  resolveId: {
    filter: { id: /^bl$/ },
    handler(_, importer) {
      return /mqtt-packet[\\/]parser\.js$/.test(importer) ? this.resolve('bl/BufferList.js', importer) : null
    },
  },
}

const ofMqtt = /node_modules[\\/]mqtt[\\/]build[\\/]/

/** What `nodeOnlyMqtt` replaces, with the files that import it. Another file could need more than the replacement offers. */
const replacedInMqtt = {
  'readable-stream': ['lib/client.js', 'lib/store.js'],
  'worker-timers': ['lib/get-timer.js'],
  './lib/connect': ['mqtt.js'],
}

/** Parts of mqtt.js for browsers, and its `connect`, because the commands open their own sockets. They are most of its code. */
const nodeOnlyMqtt = {
  name: 'node-only-mqtt',
  resolveId: {
    filter: { id: /^(readable-stream|worker-timers|\.[./]*(lib\/)?connect\b.*)$/ },
    handler(id, importer) {
      if (!ofMqtt.test(importer)) return null
      const file = importer.split(ofMqtt)[1].replaceAll(sep, '/')
      if (!replacedInMqtt[id]?.includes(file)) this.error(`${file} of mqtt.js now imports ${id}: review nodeOnlyMqtt`)
      return id === 'readable-stream' ? { id: 'node:stream', external: true } : '\0unused.cjs'
    },
  },
  load: { filter: { id: /^\0unused\.cjs$/ }, handler: () => 'module.exports = {}' },
}

/**
 * An `import` of a module of Node.js reads all its exports, and so runs the getters that should load other modules only on demand,
 * such as those for WebSocket in node:http and for the root certificates in node:tls.
 */
const lazyBuiltins = {
  name: 'lazy-builtins',
  generateBundle(_, files) {
    const declaration = (__, names, module) => {
      const pattern = names.replace('* as ', '').replaceAll(' as ', ': ')
      const constants = pattern.replace(/^([\w$]+), \{/, '$1\n{').split('\n')
      return `const ${constants.map((one) => `${one} = globalThis.process.getBuiltinModule(${module})`).join(', ')};`
    }
    for (const file of Object.values(files))
      if (file.type === 'chunk')
        file.code = file.code
          .replace(/^import (.+) from ("node:.+");$/gm, declaration)
          .replace(/^import "node:.+";\n/gm, '')
  },
}

/**
 * With `DEBUG=*` in the environment, mqtt-packet's parser would print every field that it reads, including the passwords of
 * clients, and its encoder and mqtt.js would print the password of `godwit pub`. Disabled log calls also slow down each CONNECT.
 */
const silentMqtt = {
  name: 'silent-mqtt',
  resolveId: {
    filter: { id: /^debug$/ },
    handler: (_, importer) => (/node_modules[\\/]mqtt(-packet)?[\\/]/.test(importer) ? '\0no-debug.cjs' : null),
  },
  load: { filter: { id: /^\0no-debug\.cjs$/ }, handler: () => 'module.exports = () => () => {}' },
}

const packageFolder = /^.*node_modules[\\/](?:@[^\\/]+[\\/])?[^\\/]+/

const licenses = {
  name: 'licenses',
  generateBundle() {
    const folders = [...this.getModuleIds()].flatMap((id) => packageFolder.exec(id) ?? [])
    const source = [...new Set(folders)].sort().map(licenseOf).join('\n')
    this.emitFile({ type: 'asset', fileName: 'command/licenses.txt', source })
  },
}

function licenseOf(folder) {
  const { name, version, license } = JSON.parse(readFileSync(join(folder, 'package.json'), 'utf8'))
  const files = readdirSync(folder).filter((own) => /^(licen[cs]e|(copyright)?notice)/i.test(own))
  const texts = files.map((file) => readFileSync(join(folder, file), 'utf8'))
  // It has no licence file. Its notice is the last section of its README.
  if (name === 'strftime') texts.push(/^License\n[^]*/m.exec(readFileSync(join(folder, 'Readme.md'), 'utf8'))[0])
  return `# ${name} ${version} (${license})\n\n${texts.join('\n')}`
}

const entryFileNames = ({ facadeModuleId: id }) => compiledPath(id)

/**
 * src/node/cluster.ts becomes command/node-cluster-HASH.js. Files with shared code get the name that Rolldown chooses. With the
 * hash, a broker whose files were updated while it runs cannot load code of the other version.
 */
function chunkFileNames({ facadeModuleId: id }) {
  return `command/${id?.endsWith('.ts') ? compiledPath(id).slice(0, -'.js'.length).replaceAll('/', '-') : '[name]'}-[hash].js`
}

/** Node opens all imports of a module at once. With a file for each small shared module, a start would need over 128 descriptors. */
const base = { name: 'base', test: (id) => isBase(compiledPath(id)) }
const isBase = (path) => /^base\/(message|util)\//.test(path)

/**
 * One file for some of the modules that others need at once.
 * @param paths these modules and their static imports are the candidates
 * @param test gets the path of a candidate below `src`
 */
function fileFor(name, paths, test) {
  let ids
  const importsOf = (context) => {
    const found = new Set(paths.map((path) => resolve('src', path)))
    for (const id of found) for (const imported of context.getModuleInfo(id)?.importedIds ?? []) found.add(imported)
    return found
  }
  return {
    debugName: name,
    name: (id, context) => ((ids ??= importsOf(context)).has(id) ? name : null),
    test: (id) => test(compiledPath(id)),
  }
}

const everyCommand = ['cli/process.ts', 'cli/program.ts']
const pub = ['cli/commands/pub.ts', 'cli/support/client/link.ts']

/** `godwit pub` and `godwit status` spend much of their time on finding and reading files. The first group that has a module gets it. */
const groups = [
  fileFor('common', [...everyCommand, ...pub, 'cli/commands/status.ts'], isBase),
  base,
  // The library needs these too, but not the command line.
  fileFor('shared', everyCommand, (path) => !/^(cli|\.\.)\//.test(path)),
  fileFor('cli', everyCommand, (path) => path.startsWith('cli/')),
  fileFor('files', ['cli/support/read-file.ts'], (path) => !path.startsWith('cli/')),
]

export default {
  // Each replaces its single module, and is listed under `files` in package.json. build.mjs bundles `godwit/client` separately,
  // because it uses no module of Node.js, unlike the helper code of these files.
  input: [
    'src/main.ts',
    'src/index.ts',
    'src/library/aedes/index.ts',
    'src/library/testing/index.ts',
    'src/base/platform/net/threads/thread-main.ts',
    'src/base/platform/passwords/password-worker.ts',
    'src/node/payload-worker.ts',
  ],
  platform: 'node',
  external: Object.keys(dependencies).filter((name) => !alsoBundled.includes(name)),
  // No other file may import main.js: it waits for the command, so that import would never end.
  preserveEntrySignatures: 'strict',
  plugins: [moduleUrls, ...v8Plugins, plainBufferList, nodeOnlyMqtt, silentMqtt, lazyBuiltins, asciiOnly, licenses],
  output: {
    dir: 'dist',
    entryFileNames,
    chunkFileNames,
    comments: false,
    codeSplitting: { groups },
  },
}
