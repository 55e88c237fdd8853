import { bySize } from '../../support/size.ts'

/** The milliseconds before `endMs` at which a test crashes a node. Below the full size, the two kinds of crash alternate. */
export function crashMoments(how: 'kill' | 'power', endMs: number): number[] {
  const all = Array.from({ length: endMs }, (_, ms) => ms)
  return bySize(false, false, true) ? all : all.filter((ms) => ms % 2 === (how === 'kill' ? 0 : 1))
}
