import { expect, test } from 'vitest'
import { kinds, simulatePermissions, total } from './permission-simulation.ts'

// Compares the permission checks of a broker with a simple model: for PUBLISH, SUBSCRIBE, wills, and live, retained, queued, in-flight and
// shared messages.
//   RIGHTS_CASES=1000000 RIGHTS_SEED=7 npx vitest run test/broker/permission-simulation.test.ts
const cases = Number(process.env.RIGHTS_CASES ?? 200_000)
const seed = Number(process.env.RIGHTS_SEED ?? 1)

test(
  `${cases} permission decisions of a broker agree with the reference implementation`,
  { timeout: 1_800_000 },
  async () => {
    const counts = await simulatePermissions(seed, cases)
    expect(total(counts)).toBeGreaterThanOrEqual(cases)
    for (const kind of kinds) expect(counts[kind], `${kind} of ${JSON.stringify(counts)}`).toBeGreaterThan(cases / 500)
    if (process.env.SIM_SHOW !== undefined) process.stdout.write(`${JSON.stringify(counts)}\n`)
  },
)
