// Compiles and runs the load generator mqload.c. Needs Linux, a C compiler and the headers of OpenSSL (Debian: gcc, libssl-dev).
import { execFileSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import path from 'node:path'
import { fileURLToPath } from 'node:url'
import 'reflect-metadata'
import { generate } from 'selfsigned'
import { runToEnd, temporaryFolder } from '../support/processes.mjs'

const mqload = path.join(temporaryFolder(), 'mqload')
execFileSync('cc', [
  '-O2',
  '-w',
  '-o',
  mqload,
  fileURLToPath(new URL('mqload.c', import.meta.url)),
  '-lssl',
  '-lcrypto',
])

/** @param publishing called when the clients are connected and begin to publish */
export async function load(port, scenario, publishing) {
  const command = [mqload, '-j', '-p', `${port}`, '-q', '1', ...scenario.split(' ')]
  const onOutput = (text) => String(text).includes('publishing') && publishing?.()
  const { stdout, stderr } = await runToEnd(1, command, 120, {}, onOutput)
  if (stdout === '') throw new Error(`mqload has failed: ${stderr}`)
  return JSON.parse(stdout)
}

export async function createKeyPair() {
  const pems = await generate([{ name: 'commonName', value: 'localhost' }], { keySize: 2048, algorithm: 'sha256' })
  const folder = temporaryFolder()
  const files = { cert: path.join(folder, 'cert.pem'), key: path.join(folder, 'key.pem') }
  writeFileSync(files.cert, pems.cert)
  writeFileSync(files.key, pems.private)
  return files
}

export function median(numbers) {
  return numbers.toSorted((a, b) => a - b)[numbers.length >> 1]
}
