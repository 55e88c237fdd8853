import { bySize } from '../../support/size.ts'

/** The milliseconds before `endMs` at which a test crashes a node. Below the full size, the kinds of crash alternate every 4 ms. */
export function crashMoments(how: 'kill' | 'power', endMs: number): number[] {
  const all = Array.from({ length: endMs }, (_, ms) => ms)
  return bySize(false, true) ? all : all.filter((ms) => ms % 8 === (how === 'kill' ? 0 : 4))
}
