// The rules of mosquitto-go-auth. That plugin runs its ACL query for each message, with the kind of access as parameter 2. Here it runs
// once for each kind, at the log-in.

import type { SqlResult } from '../../../base/platform/sql/connection.ts'
import { Act, everyAction, type Rule } from '../rules/rules.ts'
import { isRuleTopic, maxRuleRows, RuleList, textOf, writeActions } from './sql-rows.ts'

export interface GoAuthQueries {
  /** Undefined: the query is not configured. */
  readonly superuser: (() => Promise<SqlResult>) | undefined
  readonly acl: ((access: number) => Promise<SqlResult>) | undefined
}

/** MOSQ_ACL_READ, MOSQ_ACL_WRITE and MOSQ_ACL_SUBSCRIBE. */
const accesses = [
  [1, Act.receive],
  [2, writeActions],
  [4, Act.subscribe],
] as const

/** The rights that `godwit init` gives to admins. */
const everything = new RuleList('auth.sql.goAuth')
for (const topic of ['#', '$queue/#', '$stream/#', '$amqp/#']) everything.add('allow', everyAction, topic)
for (const topic of ['$SYS/#', '$dlq/#', '$events/#', '$sparkplug/#'])
  everything.add('allow', Act.subscribe | Act.receive | Act.shared, topic)

export function oneColumnFault(columns: readonly string[]): string | undefined {
  return columns.length === 1 ? undefined : `it returns ${columns.length} columns instead of one`
}

/** @returns a text if the rows cannot be used */
export async function goAuthRules({ superuser, acl }: GoAuthQueries): Promise<readonly Rule[] | string> {
  if (!acl) return everything.all()
  const [admin, ...results] = await Promise.all([superuser?.(), ...accesses.map(([access]) => acl(access))])
  const count = admin?.rows[0]?.[0]
  if (count === true || Number(textOf(count)) > 0) return everything.all()
  const rules = new RuleList('auth.sql.goAuth.aclQuery')
  for (const [at, { rows }] of results.entries()) {
    if (rows.length > maxRuleRows) return `aclQuery returns more than ${maxRuleRows} rows`
    for (const [value] of rows) addTopic(rules, accesses[at]![1], textOf(value) ?? '')
  }
  return rules.all()
}

/** All these rules allow, so an invalid topic can be left out. */
function addTopic(rules: RuleList, bits: number, text: string): void {
  // The plugin compares a shared subscription with its prefix.
  const shared =
    bits === Act.subscribe ? /^(?:\$share\/[^/]+\/|\$share\/(?=#$)|(?=#$))(.+)/s.exec(text)?.[1] : undefined
  const topic = shared ?? text
  if (isRuleTopic(topic)) rules.add('allow', shared === undefined ? bits : bits | Act.shared, topic)
}
