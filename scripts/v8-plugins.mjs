// Rolldown plugins that give the modules on the path of a message a form that V8 runs faster. They change no behaviour, and keep
// these details out of the source. Without them, pipelined messages take 5 to 7% more CPU time on Node.js 26, and without
// mutableFields alone, 11% more after the first clients have disconnected.
import { existsSync } from 'node:fs'
import { Visitor } from 'rolldown/utils'

/**
 * What is rewritten in the folders of src: `fields` by mutableFields, and `calls` by the other two plugins. The innermost listed
 * folder of a module decides.
 */
const folders = {
  'base/message': ['calls'],
  'base/platform': ['fields'],
  'base/platform/net': ['fields', 'calls'],
  'base/quotas': ['fields', 'calls'],
  'base/util': ['calls'],
  broker: ['fields', 'calls'],
  cluster: ['fields', 'calls'],
  destinations: ['fields'],
  'fleet/devices/gateways': ['fields', 'calls'],
  mqtt: ['fields', 'calls'],
  routing: ['fields', 'calls'],
  sessions: ['fields', 'calls'],
  store: ['fields', 'calls'],
  'store/replica': [],
}

// After a move, the modules would only become slower, which no test notices.
for (const folder of Object.keys(folders))
  if (!existsSync(new URL(`../src/${folder}/`, import.meta.url)))
    throw new Error(`scripts/v8-plugins.mjs lists the folder src/${folder}, which does not exist`)

/** The pattern for the paths of the modules in which `part` is rewritten. */
function modulesWith(part) {
  const names = Object.keys(folders)
  const others = names.filter((name) => !folders[name].includes(part))
  const exceptionsOf = (name) => others.filter((other) => other.startsWith(`${name}/`)).map((other) => `(?!${other}/)`)
  const selected = names.filter((name) => !others.includes(name)).map((name) => exceptionsOf(name).join('') + name)
  return new RegExp(`/src/(${selected.join('|')})/.*\\.ts$`.replaceAll('/', '[\\\\/]'))
}

/**
 * V8 takes a field for a constant until it changes in any object of its class, and then discards all optimized code that reads it.
 * So the first disconnect, or the first slow client, would slow down all messages until their code is compiled again. This makes
 * constructors assign each field that is not `readonly` once more, before any code is optimized.
 */
const mutableFields = {
  name: 'mutable-fields',
  transform: {
    filter: { id: modulesWith('fields'), code: 'class ' },
    handler(code) {
      const statements = this.parse(code, { lang: 'ts' }).body.map((node) => node.declaration ?? node)
      for (const { body, superClass } of statements.filter(({ type }) => type === 'ClassDeclaration').reverse()) {
        const assignments = body.body
          .filter((member) => member.type === 'PropertyDefinition' && !member.readonly && !member.static)
          .map(({ key }) => `this.${code.slice(key.start, key.end)}`)
          .map((field) => `;${field} = ${field};`)
          .join('')
        if (assignments === '') continue
        const own = body.body.find(({ kind }) => kind === 'constructor')
        const start = superClass ? 'constructor(...all) { super(...all)' : 'constructor() {'
        const at = (own ?? body).end - 1
        code = code.slice(0, at) + (own ? assignments : `;${start}${assignments}}`) + code.slice(at)
      }
      return code
    },
  },
}

/**
 * Each call of a private method first checks the class of its object. This gives such methods ordinary names that no other class has.
 * Fields stay private, because ordinary ones would appear in logs and in copies of the object.
 */
const plainMethods = {
  name: 'plain-methods',
  transform: {
    filter: { id: modulesWith('calls'), code: 'class ' },
    handler(code) {
      const classes = []
      const edits = []
      const enter = (node) => classes.unshift(node)
      const exit = () => classes.shift()
      const rename = (name) => {
        const isDeclaration = ({ key }) => key?.type === 'PrivateIdentifier' && key.name === name.name
        const { id, body } = classes.find((one) => one.body.body.some(isDeclaration))
        if (id && body.body.find(isDeclaration).type === 'MethodDefinition' && !code.includes(`#${name.name} in `))
          edits.push([name, `${name.name}$${id.name}`])
      }
      new Visitor({
        ClassDeclaration: enter,
        ClassExpression: enter,
        'ClassDeclaration:exit': exit,
        'ClassExpression:exit': exit,
        PrivateIdentifier: rename,
      }).visit(this.parse(code, { lang: 'ts' }))
      return edited(code, edits)
    },
  },
}

/**
 * V8 compiles the constants of a module into the code, but reads and checks imports and declared functions at each use. This makes
 * constants of both. The source has neither circular imports nor exported variables, so an import has its final value at once.
 */
const constantBindings = {
  name: 'constant-bindings',
  transform: {
    filter: { id: modulesWith('calls') },
    handler(code) {
      const { body } = this.parse(code, { lang: 'ts' })
      const imports = body
        .filter((node) => node.type === 'ImportDeclaration' && isValue(node) && node.source.value.startsWith('.'))
        .flatMap(({ specifiers }) => specifiers.filter((node) => node.type === 'ImportSpecifier' && isValue(node)))
        // Rolldown numbers equal names, and logs show the name of an error's class.
        .filter(({ local }) => !local.name.endsWith('Error'))
      const overloaded = body.filter(({ type }) => type === 'TSDeclareFunction').map(({ id }) => id.name)
      const functions = body.filter(({ type, id }) => type === 'FunctionDeclaration' && !overloaded.includes(id.name))
      const constants = [
        ...imports.map(({ local }) => `const ${local.name} = ${local.name}$import;`),
        ...functions.map(({ id, start, end }) => `const ${id.name} = ${code.slice(start, end)};`),
      ]
      const rest = edited(code, [
        ...imports.map((node) => [node, `${node.imported.name} as ${node.local.name}$import`]),
        ...functions.map((node) => [node, ';']),
      ])
      return [...constants, rest].join('\n')
    },
  },
  // The grouping of modules into files could add a cycle that the source does not have.
  generateBundle(_, files) {
    for (const { fileName, imports } of Object.values(files)) {
      const reached = new Set(imports)
      for (const name of reached) for (const next of files[name]?.imports ?? []) reached.add(next)
      if (reached.has(fileName)) this.error(`${fileName} imports itself, so its constants may be undefined`)
    }
  },
}

/** In the order in which they run. */
export const v8Plugins = [mutableFields, plainMethods, constantBindings]

const isValue = ({ importKind }) => importKind !== 'type'

/** @param edits nodes that do not overlap, each with its new text */
function edited(code, edits) {
  for (const [{ start, end }, text] of edits.toSorted(([one], [other]) => other.start - one.start))
    code = code.slice(0, start) + text + code.slice(end)
  return code
}
