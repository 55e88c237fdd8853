// The parts of @platformatic/kafka that the tests use. scripts/install-peers.sh installs it.
import { join } from 'node:path'
import { root } from '../../../support/program.ts'

interface Reader {
  skip(bytes: number): Reader
}

export interface LibraryApi {
  readonly api?: { readonly key: number; readonly version: number }
  parseResponse(id: number, key: number, version: number, reader: Reader): unknown
}

interface Library {
  readonly Reader: { from(bytes: Buffer): Reader }
  readonly ResponseError: new () => Error
  readonly describeClusterV1: LibraryApi
}

const main = join(root, '.peers/platformatic/node_modules/@platformatic/kafka/dist/index.js')

export const library = (await import(main)) as Library
