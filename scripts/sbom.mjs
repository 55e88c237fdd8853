// npm run sbom [-- FILE]: writes a software bill of materials (CycloneDX 1.5 JSON) to FILE or stdout. The output depends only on the
// lockfile. `npm sbom --omit dev` is not used, because it omits runtime dependencies that the tests use too.
import { readFileSync, writeFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'

/** Development dependencies whose code is part of dist/dashboard or dist/command. */
const bundled = [
  '@exodus/bytes',
  '@opentelemetry/api',
  '@opentelemetry/core',
  '@opentelemetry/otlp-transformer',
  '@opentelemetry/resources',
  '@opentelemetry/sdk-trace',
  '@peculiar/x509',
  '@platformatic/wasm-utils',
  'commander',
  'cookie',
  'csv-parse',
  'damerau-levenshtein',
  'fast-string-width',
  'find-my-way',
  'pino',
  'preact',
  'prom-client',
  'reflect-metadata',
  'socks',
  'strftime',
  'uplot',
  'yaml',
  'zod',
]

/** @param lock a parsed package-lock.json of version 3 */
export function sbomOf({ name, version, packages }) {
  const included = Object.fromEntries(bundled.map((library) => [library, '*']))
  const root = { dependencies: { ...packages[''].dependencies, ...included } }
  const shipped = shippedOf(new Map(Object.entries(packages)))
  const purls = new Map([
    ['', purlOf(name, version)],
    ...shipped.map(([place, { version }]) => [place, purlOf(nameOf(place), version)]),
  ])
  return {
    bomFormat: 'CycloneDX',
    specVersion: '1.5',
    version: 1,
    metadata: { component: { type: 'application', 'bom-ref': purls.get(''), name, version, purl: purls.get('') } },
    components: unique(shipped.map(([place, entry]) => component(place, entry, purls.get(place)))),
    dependencies: merged(
      [['', root], ...shipped].map(([place, entry]) => ({
        ref: purls.get(place),
        dependsOn: wanted(entry)
          .map((wish) => purls.get(foundFrom(place, wish, purls)))
          .filter((purl) => purl !== undefined),
      })),
    ),
  }
}

/** The entries of the installed packages, and of the bundled ones with their dependencies. */
function shippedOf(entries) {
  const places = new Set(bundled.map((name) => foundFrom('', name, entries)))
  // The loop also visits the places that it adds.
  for (const place of places)
    for (const found of wanted(entries.get(place)).flatMap((wish) => foundFrom(place, wish, entries) ?? []))
      places.add(found)
  return [...entries].filter(([place, { dev }]) => place !== '' && (!dev || places.has(place)))
}

function component(place, { version, integrity, license, optional, devOptional }, purl) {
  return {
    type: 'library',
    'bom-ref': purl,
    name: nameOf(place),
    version,
    scope: optional || devOptional ? 'optional' : 'required',
    purl,
    ...(integrity && { hashes: [hashOf(integrity)] }),
    ...(license && { licenses: [/[ (]/.test(license) ? { expression: license } : { license: { id: license } }] }),
  }
}

/** Names of all packages that an entry may depend on, including those that are installed on some systems only. */
function wanted({ dependencies = {}, optionalDependencies = {}, peerDependencies = {} }) {
  return Object.keys({ ...dependencies, ...optionalDependencies, ...peerDependencies })
}

/** Resolves a dependency as Node does: in the nearest node_modules folder that has it. */
function foundFrom(place, wish, places) {
  for (let from = place; ; from = from.slice(0, Math.max(0, from.lastIndexOf('/node_modules/')))) {
    const at = `${from === '' ? '' : `${from}/`}node_modules/${wish}`
    if (places.has(at)) return at
    if (from === '') return undefined
  }
}

function nameOf(place) {
  return place.slice(place.lastIndexOf('node_modules/') + 'node_modules/'.length)
}

function purlOf(name, version) {
  return `pkg:npm/${name.replace('@', '%40')}@${version}`
}

function hashOf(integrity) {
  const [algorithm, content] = integrity.split('-')
  return { alg: algorithm.replace('sha', 'SHA-'), content: Buffer.from(content, 'base64').toString('hex') }
}

/** The same version of a package can be installed in two places. */
function unique(components) {
  return [...new Map(components.map((one) => [one.purl, one])).values()].sort(by('purl'))
}

function merged(dependencies) {
  const all = new Map()
  for (const { ref, dependsOn } of dependencies) all.set(ref, new Set([...(all.get(ref) ?? []), ...dependsOn]))
  return [...all].map(([ref, dependsOn]) => ({ ref, dependsOn: [...dependsOn].sort() })).sort(by('ref'))
}

function by(key) {
  return (a, b) => (a[key] < b[key] ? -1 : 1)
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  const lock = JSON.parse(readFileSync(new URL('../package-lock.json', import.meta.url), 'utf8'))
  const text = `${JSON.stringify(sbomOf(lock), undefined, 2)}\n`
  const [file] = process.argv.slice(2)
  if (file === undefined) process.stdout.write(text)
  else writeFileSync(file, text)
}
