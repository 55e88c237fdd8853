import { constants, generateKeyPairSync, type KeyObject, sign, X509Certificate } from 'node:crypto'
import { expect, test } from 'vitest'
import { revocationLists } from '../../../../src/base/platform/identity/certificates.ts'

// The X.509 library cannot write most of these lists.

function der(tag: number, ...parts: Buffer[]): Buffer {
  const content = Buffer.concat(parts)
  const { length } = content
  const size = length < 128 ? [length] : [0x83, length >> 16, length >> 8, length]
  return Buffer.concat([Buffer.from([tag, ...size]), content])
}

const hex = (text: string): Buffer => Buffer.from(text, 'hex')
const sequence = (...parts: Buffer[]): Buffer => der(0x30, ...parts)
const name = (text: string): Buffer => sequence(der(0x31, sequence(hex('0603550403'), der(12, Buffer.from(text)))))
const time = der(0x17, Buffer.from('260101000000Z'))
const ecdsaSha256 = '2a8648ce3d040302'
const rsa = generateKeyPairSync('rsa', { modulusLength: 1024 })
const ec = generateKeyPairSync('ec', { namedCurve: 'P-256' })

/** Without a signature. */
function certificate(serial: string, { publicKey }: { publicKey: KeyObject } = ec): X509Certificate {
  const algorithm = sequence(der(6, hex(ecdsaSha256)))
  const key = publicKey.export({ type: 'spki', format: 'der' })
  const body = sequence(der(2, hex(serial)), algorithm, name('Our ca'), sequence(time, time), name('Our ca'), key)
  return new X509Certificate(sequence(body, algorithm, der(3, hex('0000'))))
}

function listOf(
  issuer: string,
  serials: readonly string[],
  oid = ecdsaSha256,
  signature = (body: Buffer): Buffer => sign('sha256', body, ec.privateKey),
): string {
  const algorithm = sequence(der(6, hex(oid)))
  const entries = serials.map((serial) => sequence(der(2, hex(serial)), time))
  const body = sequence(algorithm, name(issuer), time, ...(entries.length > 0 ? [sequence(...entries)] : []))
  const list = sequence(body, algorithm, der(3, hex('00'), signature(body)))
  return `-----BEGIN X509 CRL-----\n${list.toString('base64')}\n-----END X509 CRL-----`
}

test('finds the serial numbers of a long list, also negative ones', async () => {
  const many = Array.from({ length: 4096 }, (_, at) => (0x1000 + at).toString(16))
  const [list] = await revocationLists([listOf('Our ca', [...many, '00', '0080', 'fe'])])
  const revoked = ['1000', '1fff', '00', '0080', 'fe']
  expect([...revoked, '2000', '80', '00fe', '02'].filter((serial) => list!.has(certificate(serial)))).toEqual(revoked)
})

test.for<[string, boolean]>([
  ['OUR CA', true],
  [' our \t ca ', true],
  ['Ourca', false],
])('a list of %j is one of "Our ca": %s', async ([issuer, expected]) => {
  const [list] = await revocationLists([listOf(issuer, ['05'])], certificate('01', rsa).toString())
  expect([list!.has(certificate('05')), list!.hasWrongSignature]).toEqual([expected, expected])
})

test.for<[string, string | null, string, Record<'publicKey' | 'privateKey', KeyObject>, number?]>([
  ['RSA', 'sha224', '2a864886f70d01010e', rsa],
  ['RSA', 'sha3-256', '60864801650304030e', rsa],
  ['RSA-PSS', 'sha1', '2a864886f70d01010a', rsa, constants.RSA_PKCS1_PSS_PADDING],
  ['P-256', 'sha3-512', '60864801650304030c', ec],
  ['Brainpool', 'sha256', ecdsaSha256, generateKeyPairSync('ec', { namedCurve: 'brainpoolP256r1' })],
  ['Ed448', null, '2b6571', generateKeyPairSync('ed448')],
])('checks a signature of %s with %s', async ([, digest, oid, keys, padding]) => {
  const pems = [0, 1].map((skipped) =>
    listOf('Our ca', [], oid, (body) => sign(digest, body.subarray(skipped), { key: keys.privateKey, padding })),
  )
  expect(await revocationLists(pems, certificate('01', keys).toString())).toMatchObject([
    { hasWrongSignature: false, isEmpty: true },
    { hasWrongSignature: true },
  ])
})
