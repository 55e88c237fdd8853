import type { TokenItem } from './tokens.ts'

/** What a token is limited to, for the commands and the dashboard. Empty: only its scope limits it. */
export function tokenLimitText({ tenant, group, groups = [], where, filters = [] }: TokenItem): string {
  const ofGroups = [group ?? [], groups].flat().map((one) => `group=${one}`)
  return [tenant && `tenant=${tenant}`, ...ofGroups, where, ...filters].filter(Boolean).join(', ')
}
