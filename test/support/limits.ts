import { defaultLimits, type Limits } from '../../src/clients/limits/limits.ts'
import { MiB } from '../../src/base/util/units.ts'

/** Limits that a simulation can reach. A run ends when all sessions have expired, and its seed depends on the time-outs. */
export const simulatedLimits: Limits = {
  ...defaultLimits,
  sysSeconds: 0,
  connectSeconds: 10,
  stallSeconds: 30,
  keepAliveSeconds: 600,
  sessionExpirySeconds: 7 * 24 * 3600,
  unsentBytes: MiB,
}
