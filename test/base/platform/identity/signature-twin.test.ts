import { X509Certificate } from 'node:crypto'
import 'reflect-metadata'
import { generate } from 'selfsigned'
import { expect, test } from 'vitest'
import { signatureTwin } from '../../../../src/base/platform/identity/signature-twin.ts'

const name = [{ name: 'commonName', value: 'meter' }]

test.each(['P-256', 'P-384', 'P-521'] as const)(
  'the twin of a certificate on %s is valid, and has it as its twin',
  async (curve) => {
    // The signatures are random, so their numbers have several lengths.
    for (let round = 0; round < 5; round++) {
      const own = new X509Certificate((await generate(name, { keyType: 'ec', curve, algorithm: 'sha256' })).cert)
      const twin = new X509Certificate(signatureTwin(own.raw)!)
      expect(twin.fingerprint256).not.toBe(own.fingerprint256)
      expect(twin.verify(own.publicKey)).toBe(true)
      expect(signatureTwin(twin.raw)).toEqual(own.raw)
    }
  },
)

test('a certificate with an RSA signature has no twin', async () => {
  const { cert } = await generate(name, { keySize: 1024, algorithm: 'sha256' })
  expect(signatureTwin(new X509Certificate(cert).raw)).toBeUndefined()
})
