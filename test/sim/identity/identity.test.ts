import { expect, test } from 'vitest'
import { searchSeeds } from '../../support/search.ts'
import { misleadingSpelling, usualSpelling } from './fleet.ts'
import { IdentitySimulation } from './simulation.ts'

/** Even seeds have one node, and odd ones three. */
function run(
  seed: number,
  print?: (line: string) => void,
  { isPlain = false, spelling = usualSpelling, awaitsCommands = false } = {},
) {
  const nodes = seed % 2 === 0 ? ['a'] : ['a', 'b', 'c']
  return new IdentitySimulation(seed, { nodes, isPlain, spelling, awaitsCommands }, print).run()
}

searchSeeds('a command reaches the real devices, or says that its selection is incomplete', [8, 200], run)

searchSeeds('a command for devices with fixed ids succeeds without a doubt', [2, 50], (seed, print) =>
  run(seed, print, { isPlain: true }),
)

async function compareSpellings(seed: number, print?: (line: string) => void): Promise<void> {
  const usual = await run(seed, undefined, { awaitsCommands: true })
  expect(await run(seed, print, { spelling: misleadingSpelling, awaitsCommands: true })).toEqual(usual)
}

searchSeeds('other client ids change no outcome and no state', [2, 50], compareSpellings)

test('other client ids change nothing while a node takes over the row of a user', { timeout: 300_000 }, () =>
  compareSpellings(1_530_504_141),
)

test.each([
  { seed: 24, isPlain: true, what: 'a device that has missed two copies gets its commands after the pause' },
  { seed: 64, isPlain: false, what: 'a nameless device gets its command after the pause of its user' },
  { seed: 72, isPlain: false, what: 'the copies that other clients of its user have missed do not delay a device' },
  { seed: 167, isPlain: false, what: 'a watcher on another node does not take the command of a device that has left' },
])('$what', async ({ seed, isPlain }) => {
  await expect(run(seed, undefined, { isPlain })).resolves.not.toHaveLength(0)
})
