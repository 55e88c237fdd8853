import { RecordError } from '../record.ts'
import { type Overload, overload } from './overload.ts'
import { type CelNumber, checkedInt, isInt, isNumber, Uint, withoutUint, wrongTypes } from './types.ts'

// The extension `math` of CEL.

type CelInteger = bigint | Uint

const bitsOf = (value: CelInteger): bigint => withoutUint(value) as bigint
const isUnsigned = (value: CelInteger): boolean => value instanceof Uint || !isInt(value)

/** The lowest 64 bits, as a uint if one of the operands is one. */
function wrapped(bits: bigint, ...operands: CelInteger[]): CelInteger {
  return operands.some(isUnsigned) ? new Uint(BigInt.asUintN(64, bits)) : BigInt.asIntN(64, bits)
}

function shiftOf(count: number): bigint {
  if (count < 0) throw new RecordError('a shift cannot be negative')
  return BigInt(Math.min(count, 64))
}

function extreme(name: string, sign: 1 | -1): Overload {
  return overload(name, ['list'], 'dyn', ([list], budget) => {
    if (list.length === 0) throw new RecordError(`${name}() is not defined for an empty list`)
    budget.spend(list.length)
    return list.reduce((best, item) => {
      const [number, bound] = [withoutUint(item), withoutUint(best) as CelNumber]
      if (!isNumber(number)) throw wrongTypes(`${name}()`, item)
      return Number.isNaN(number) || (sign > 0 ? number > bound : number < bound) ? item : best
    }, list[0])
  })
}

/** These also take their numbers as arguments of their own. */
export const listFunctions = new Set(['math.greatest', 'math.least'])

export const mathFunctions: readonly Overload[] = [
  extreme('math.greatest', 1),
  extreme('math.least', -1),
  overload('math.ceil', ['double'], 'double', ([x]) => Math.ceil(x)),
  overload('math.floor', ['double'], 'double', ([x]) => Math.floor(x)),
  // A half goes away from zero.
  overload('math.round', ['double'], 'double', ([x]) => Math.sign(x) * Math.round(Math.abs(x))),
  overload('math.trunc', ['double'], 'double', ([x]) => Math.trunc(x)),
  overload('math.sqrt', ['double'], 'double', ([x]) => Math.sqrt(x)),
  overload('math.isNaN', ['double'], 'bool', ([x]) => Number.isNaN(x)),
  overload('math.isInf', ['double'], 'bool', ([x]) => Math.abs(x) === Infinity),
  overload('math.isFinite', ['double'], 'bool', ([x]) => Number.isFinite(x)),
  overload('math.abs', ['number'], 'dyn', ([x]) => {
    if (typeof x === 'number') return Math.abs(x)
    return x instanceof Uint || x >= 0n ? x : checkedInt(-x)
  }),
  overload('math.sign', ['number'], 'dyn', ([x]) =>
    typeof x === 'number' ? Math.sign(x) : wrapped(BigInt(Math.sign(Number(bitsOf(x)))), x instanceof Uint ? x : 0n),
  ),
  overload('math.bitAnd', ['integer', 'integer'], 'dyn', ([a, b]) => wrapped(bitsOf(a) & bitsOf(b), a, b)),
  overload('math.bitOr', ['integer', 'integer'], 'dyn', ([a, b]) => wrapped(bitsOf(a) | bitsOf(b), a, b)),
  overload('math.bitXor', ['integer', 'integer'], 'dyn', ([a, b]) => wrapped(bitsOf(a) ^ bitsOf(b), a, b)),
  overload('math.bitNot', ['integer'], 'dyn', ([a]) => wrapped(~bitsOf(a), a)),
  overload('math.bitShiftLeft', ['integer', 'index'], 'dyn', ([a, count]) => wrapped(bitsOf(a) << shiftOf(count), a)),
  // Zeros enter from the left, also in a negative int.
  overload('math.bitShiftRight', ['integer', 'index'], 'dyn', ([a, count]) =>
    wrapped(BigInt.asUintN(64, bitsOf(a)) >> shiftOf(count), a),
  ),
]
