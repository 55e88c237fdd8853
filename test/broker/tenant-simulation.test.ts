import { expect, test } from 'vitest'
import { simulateTenants } from './tenant-simulation.ts'

const simulations = Number(process.env['TENANT_WORLDS'] ?? 30)

test(
  `a tenant's client gets the same packets as on a broker of its own: ${simulations} simulations`,
  { timeout: 300_000 },
  async () => {
    expect(await simulateTenants(Number(process.env['SEED'] ?? 1), simulations)).toBeGreaterThan(simulations * 100)
  },
)
