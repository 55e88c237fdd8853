// What it takes to start a broker whose clients may use every topic.

import type { Hooks } from '../../clients/connections/hooks.ts'
import type { Config } from './config.ts'
import type { ParsedFile } from './file.ts'
import { isOpenToOthers, openText } from './listener.ts'
import type { Problem } from './problem.ts'
import { hasRulesAt } from './rule-sources.ts'

export const allowAllLine = 'permissions: allow-all'

/** Whether hooks take the place of ACL rules. */
export function authorizes(hooks: Hooks | undefined): boolean {
  return (hooks?.authorizePublish ?? hooks?.authorizeSubscribe) !== undefined
}

/** The end of a message about missing rules. @param file the name of a YAML configuration */
export function howToAllowAll(file: string | undefined): string {
  const how = file === undefined ? 'set: GODWIT_PERMISSIONS=allow-all' : `add this line to ${file}: ${allowAllLine}`
  return `To allow everything, $ topics included, ${how}`
}

/** The listeners of a YAML configuration that other machines can reach, and that have no rules. A mosquitto.conf keeps its meaning. */
export function listenersWithoutRules(
  config: Pick<Config, 'permissions' | 'allowsAll' | 'auth' | 'listenerAuth' | 'listeners'>,
  file: ParsedFile | undefined,
): Problem[] {
  if (!file || file.notes || config.allowsAll) return []
  const open = config.listeners.filter((one) => isOpenToOthers(one) && !hasRulesAt(config, one.authName))
  if (open.length === 0) return []
  const urls = open.map(({ url }) => url).join(', ')
  const subject = open.length === 1 ? `${urls} is ${openText(open[0]!)}` : `${urls} are open to other machines`
  const message =
    `${subject}, and no ACL rules apply, so every client could read and write every topic. ` +
    'Add rules under "permissions", or write "permissions: stored" to keep them in the built-in database. ' +
    howToAllowAll(file.source)
  return [{ ...file.where([]), message }]
}
