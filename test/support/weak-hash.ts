import { KeyedHash } from '../../src/base/util/keyed-hash.ts'

/** Many keys have the same hash, and all are at two positions of a `PackedKeys`. */
export class WeakHash extends KeyedHash {
  override update(text: string): void {
    super.update(text)
    weaken(this)
  }

  override updateAscii(bytes: Uint8Array, length: number): void {
    super.updateAscii(bytes, length)
    weaken(this)
  }
}

function weaken(hash: KeyedHash): void {
  hash.low &= 0xff
  hash.high &= 1 << 22
}
