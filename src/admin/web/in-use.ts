// Which optional features the broker uses, so that the dashboard can hide the others. A failed request hides nothing.
import { type AnswerOf, api } from '../api/index.ts'
import { call } from './api.ts'
import { useIsLimited, useLogin } from './login.tsx'
import { type Polled, useAnswer, usePolling } from './polling.ts'

const exchangeLimit = 100

export function useHasCluster(): boolean {
  return useLogin().node !== 'alone'
}

export function useHasTenants(): boolean {
  const isLimited = useIsLimited()
  return useCheck('tenants', async () => {
    if (!isLimited) {
      const { tenants, configured = [] } = await call(api.stats.tenants, {})
      if (tenants.length > 0 || configured.length > 0) return true
    }
    // The device registry also covers other nodes, and users that have never connected.
    const { by = [] } = await call(api.devices.summary, { by: 'tenant' })
    return by.some(({ value }) => value !== null)
  })
}

/** The built-in exchanges always exist, so they count only with a binding. */
export function useHasExchanges(): boolean {
  const isLimited = useIsLimited()
  return useCheck('exchanges', async () => {
    if (isLimited) return false
    const { items } = await call(api.exchanges.list, { limit: exchangeLimit })
    return items.length === exchangeLimit || items.some(({ builtIn, bindings }) => !builtIn || bindings > 0)
  })
}

export function useDesiredSettings(): Polled<AnswerOf<typeof api.desired.settings>> {
  return useAnswer(api.desired.settings, {}, 'rare')
}

export function useHasDesired(): boolean {
  const { data, error } = useDesiredSettings()
  return error !== undefined || (data !== undefined && (data.paused || data.attributes.length > 0))
}

function useCheck(key: string, check: () => Promise<boolean>): boolean {
  const { data = false, error } = usePolling(key, check, 'rare')
  return data || error !== undefined
}
