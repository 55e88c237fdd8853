import { expect, test } from 'vitest'
import { ServedChains } from '../../../../src/base/platform/tls/chains.ts'
import { TlsContexts, type TlsSettings } from '../../../../src/base/platform/tls/contexts.ts'
import { datedCertificate, type KeyPairText, listenerTls } from '../../../support/certificates.ts'

const issue = (name: string, issuer?: KeyPairText): Promise<KeyPairText> => datedCertificate(name, -1, 90, issuer)
const root = await issue('root')
const intermediate = await issue('intermediate', root)
const nextIntermediate = await issue('next', root)
const leaf = await issue('broker', intermediate)
const direct = await issue('broker', root)
const publicLeaf = await withTimestamps(await issue('broker', nextIntermediate))

/** The same certificate with the extension that public authorities add. Nothing here verifies its signature. */
async function withTimestamps({ cert, key }: KeyPairText): Promise<KeyPairText> {
  const { Extension, X509Certificate, X509CertificateGenerator } = await import('@peculiar/x509')
  const { subject, issuer, publicKey, notAfter } = new X509Certificate(cert)
  const signingAlgorithm = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' }
  const { privateKey: signingKey } = await crypto.subtle.generateKey(signingAlgorithm, false, ['sign'])
  const extensions = [new Extension('1.3.6.1.4.1.11129.2.4.2', false, Uint8Array.of(4, 2, 0, 0))]
  const fields = { subject, issuer, publicKey, notAfter, signingAlgorithm, signingKey, extensions }
  return { cert: (await X509CertificateGenerator.create(fields)).toString('pem'), key }
}

function serving(own: KeyPairText, ...chain: KeyPairText[]): TlsSettings {
  return listenerTls({ key: own.key, cert: [own, ...chain].map(({ cert }) => cert).join('\r\n') })
}

const full = serving(leaf, intermediate)
const withHost = (main: TlsSettings, { cert, key }: TlsSettings): TlsSettings => ({
  ...main,
  sni: [{ cert: cert!, key: key!, hosts: ['a'] }],
})

test.for<[string, TlsSettings[], boolean]>([
  ['the chain is left out', [full, serving(leaf)], true],
  ['it is left out twice', [full, serving(leaf), serving(leaf)], true],
  ['it is left out for a host name', [withHost(full, full), withHost(full, serving(leaf))], true],
  ['a public authority uses another intermediate', [full, serving(publicLeaf)], true],
  ['the file has the previous intermediate', [full, serving(publicLeaf, intermediate)], true],
  ['the chain is back', [full, serving(leaf), full], false],
  ['a new chain is complete', [full, serving(publicLeaf, nextIntermediate)], false],
  ['the chain has moved to ca', [full, { ...serving(leaf), ca: { file: 'ca', pem: intermediate.cert } }], false],
  ['there never was a chain', [serving(publicLeaf), serving(publicLeaf)], false],
  ['only another host name has a chain', [withHost(full, serving(leaf)), withHost(full, serving(leaf))], false],
  ['only the root is left out', [serving(direct, root), serving(direct)], false],
  ['the root signs the new certificate directly', [full, serving(direct)], false],
  ['the new certificate is self-signed', [full, serving(root)], false],
])('a lost chain when %s', ([, versions, isLost]) => {
  const chains = new ServedChains()
  for (const settings of versions) chains.use(settings)
  expect(chains.lost).toHaveLength(isLost ? 1 : 0)
})

test.for<[string, TlsSettings, string[]]>([
  ['a public certificate alone', serving(publicLeaf), ['in memory is missing the intermediate certificate CN=next']],
  ['a public certificate with its chain', serving(publicLeaf, nextIntermediate), []],
  ['a private certificate alone', serving(direct), []],
])('the warnings for %s', async ([, settings, expected]) => {
  const { warnings } = await TlsContexts.open(settings, Date.now())
  expect(warnings).toEqual(expected.map((text) => expect.stringContaining(text) as unknown))
})
