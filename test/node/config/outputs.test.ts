import { expect, onTestFinished, test } from 'vitest'
import { bundledSetting } from '../../../src/cli/commands/doctor/bundle-fields.ts'
import { type Config, loadConfig } from '../../../src/node/config/config.ts'
import { outputWarnings } from '../../../src/node/config/outputs.ts'
import { settingsOf } from '../../../src/node/config/settings.ts'
import { createBroker } from '../../../src/index.ts'

const given = { flags: { config: 'godwit.yaml' }, env: {} }

function load(text: string, files: Record<string, string> = {}): Config {
  const readFile = (path: string): string => {
    const found = path === 'godwit.yaml' ? text : files[path]
    if (found === undefined) throw Object.assign(new Error(path), { code: 'ENOENT' })
    return found
  }
  return loadConfig({ ...given, readFile })
}

const hook = 'to: "http://127.0.0.1/"'
const database = 'filter: a, to: "postgres://127.0.0.1/db"'

test.each([
  [`o: { ${hook} }`, 'outputs.o.filter: is missing: set filter or stream'],
  ['o: { filter: a }', 'outputs.o.to: is missing: must be one of'],
  ['o: { filter: a, to: "ftp://u:s3cret@h" }', 'outputs.o.to: a string that may be secret: must be one of'],
  [`o: { filter: [], ${hook} }`, 'outputs.o.filter: must list a topic filter'],
  [`o: { filter: a/#/b, ${hook} }`, 'outputs.o.filter'],
  [`o: { filter: $share/g/a, ${hook} }`, '"$share/g/a": must not be a shared subscription'],
  [`o: { filter: a, stream: s, ${hook} }`, 'outputs.o.stream: "s": cannot be combined with filter'],
  [`o: { stream: s, keep: 1h, ${hook} }`, 'outputs.o.keep: cannot be combined with stream'],
  [`o: { stream: s, when: "user == 'a'", ${hook} }`, 'outputs.o.when: a stream does not store client and user'],
  [`o: { filter: a, table: t, ${hook} }`, 'outputs.o.table: "t": is not a setting for webhook outputs'],
  [`o: { ${database}, tabel: t }`, 'outputs.o.tabel: unknown key, did you mean "table"?'],
  [`o: { ${database}, onConflict: x }`, 'outputs.o.onConflict: must be reject, skip, update, not "x"'],
  [`o: { ${database}, keep: soon }`, 'outputs.o.keep'],
  [`o: { ${database}, passwordFile: ./none }`, 'outputs.o.passwordFile: cannot read none: no such file'],
  [`a/b: { ${database} }`, 'outputs.a/b: must be a name of'],
])('refuses %s', (entry, message) => {
  expect(() => load(`outputs: { ${entry} }`)).toThrow(message)
})

test('has defaults, and adds the prefix of the tenant', () => {
  const [output] = load(`outputs: { o: { filter: [a/#, b, b], tenant: north, ${hook} } }`).outputs!
  const filters = ['$tenant/north/a/#', '$tenant/north/b']
  expect(output).toMatchObject({ filters, maxBytes: 2 ** 30, overflow: 'reject', keepSeconds: 3600, batch: 1 })
})

test('a reload notices a change of a secret file', () => {
  const text = `outputs: { o: { ${database}, passwordFile: p } }`
  const [a, same, other] = ['a\n', 'a\n', 'b\n'].map((p) => load(text, { p }).outputs![0]!.fingerprint)
  expect([a === same, a === other]).toEqual([true, false])
})

test('warns of a stream or tenant that is not configured, and of a broker without a store', () => {
  const warnings = outputWarnings(load(`durability: memory\noutputs: { o: { stream: s, tenant: t, ${hook} } }`))
  expect(warnings.map(([path]) => path.join('.'))).toEqual(['outputs.o', 'outputs.o.stream', 'outputs.o.tenant'])
})

test.for([
  ['$events/disconnected/#', '', 'presence: true'],
  ['$events/client_connected', '', 'write presence: false'],
  ['$events/connected/m1', 'presence: false', undefined],
  ['$events/client_disconnected', 'presence: true', '$events/disconnected/#'],
  ['$events/disconnected', 'presence: true', '$events/disconnected/#'],
  ['$events/disconnected/#', 'presence: true', undefined],
  ['$events/silent/#', '', undefined],
  ['$events/+/m1', '', undefined],
  ['$events/#', '', undefined],
  ['events/disconnected/#', '', undefined],
] as const)('the filter %s with "%s" gets the advice %s', ([filter, setting, advice]) => {
  const read = () => load(`${setting}\noutputs: { o: { filter: '${filter}', ${hook} } }`)
  if (advice === undefined) expect(read).not.toThrow()
  else expect(read).toThrow(advice)
})

test.for([
  [`outputs: { o: { filter: 'a/*/b', ${hook} } }`, 'outputs.o.filter: * is not an MQTT wildcard'],
  [`outputs: { o: { filter: [a, 'b/+/t, c/+/t'], ${hook} } }`, 'outputs.o.filter.1: this is one topic filter'],
  [`queues: { q: { filter: 'a/b;c/d' } }`, 'queues.q.filter: this is one topic filter'],
  [`streams: { s: { filter: [{ topic: 'a/*' }] } }`, 'streams.s.filter.0.topic: * is not'],
  [`bridges: { b: { url: 'mqtt://127.0.0.1:9', both: 'a/*' } }`, 'bridges.b.both: * is not'],
  [`bridges: { b: { url: 'mqtt://127.0.0.1:9', in: 'a/*' } }`, undefined],
  [`outputs: { o: { filter: ['lamps/Kitchen, left', 'meter/1.8.0*255'], ${hook} } }`, undefined],
] as const)('%s has the mistake %s', ([text, mistake]) => {
  if (mistake === undefined) expect(() => load(text)).not.toThrow()
  else expect(() => load(text)).toThrow(mistake)
})

const secret = 'S3cretS3cretS3cretS3cretS3cretS3cret'

test.each([
  `postgres://app:${secret}@127.0.0.1/db`,
  ` postgres://app:${secret}@127.0.0.1/db`,
  `https://127.0.0.1/hook?key=${secret}`,
  `https://127.0.0.1/hooks/${secret}`,
])('settings and bundles do not show the secret in "%s"', (to) => {
  const config = load(`outputs: { private: { filter: a, to: "${to}" } }`)
  const settings = settingsOf(config, given).filter(({ key }) => key.startsWith('outputs.'))
  expect(settings.map(({ key }) => key)).toEqual(['outputs.private.filter', 'outputs.private.to'])
  expect(JSON.stringify([settings, config.outputs![0]!.to])).not.toContain(secret)
  const bundled = settings.flatMap((setting) => bundledSetting(setting, () => 'hash'))
  expect(JSON.stringify(bundled)).not.toMatch(/private|127|S3cret/)
})

test('createBroker takes outputs, and names the option with a mistake', async () => {
  const listen = 'tcp://127.0.0.1:0'
  const copy = { filter: 'a/#', to: 'topic', topic: '"b/" + levels[1]' }
  await expect(createBroker({ listen, outputs: { copy: { ...copy, batch: 0 } } })).rejects.toThrow(
    /^option outputs.copy.batch: must be a whole number/,
  )
  const broker = await createBroker({ listen, outputs: { copy } })
  onTestFinished(() => broker.close())
  broker.publish({ topic: 'a/1', payload: 'x' })
  await expect.poll(() => broker.outputs.get('copy')).toMatchObject({ sent: 1 })
})
