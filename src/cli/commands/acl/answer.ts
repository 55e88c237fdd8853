import type { z } from 'zod'
import type { ruleVerdict } from '../../../admin/api/access.ts'
import { api, type ApiCall } from '../../../admin/api/index.ts'
import type { Question } from '../../../broker/publish/admission/rule-test.ts'
import { type Io, note } from '../../support/io.ts'
import { printRecord } from '../../support/output.ts'
import { escapeControls } from '../../support/text.ts'
import type { AclTestFlags } from '../acl.ts'

export type RuleVerdict = z.output<typeof ruleVerdict>

export function askBroker(call: ApiCall, question: Question, flags: AclTestFlags): Promise<RuleVerdict> {
  const { client, address, group, retain, will } = flags
  const { user, action, topic } = question
  return call(api.access.test, { user, action, topic, client, address, groups: group?.join('\n'), retain, will })
}

/** Prints the result of `godwit acl test`. @returns whether the action is allowed */
export function showAnswer(answer: RuleVerdict, { json }: AclTestFlags, io: Io): boolean {
  const { user, action, topic, allowed, decisions, receiving, unusable, remedy, session, rewrittenTo } = answer
  if (json) {
    printRecord(io, { ...answer })
    return allowed
  }
  const who = user === '' ? 'an anonymous client' : user
  const may = `${allowed ? 'may' : 'may not'} ${action === 'pub' ? 'publish' : 'subscribe'} to ${topic}`
  const lines = [
    `${allowed ? 'allowed' : 'denied'}: ${who} ${may}`,
    ...(rewrittenTo ? [`  rewritten to: ${rewrittenTo.join(', ')}`] : []),
    ...decisions.map(({ action, why }) => `  ${action}: ${why}`),
    ...(receiving ? [`  receive: ${receiving.delivered} of the messages: ${receiving.why}`] : []),
  ]
  io.stdout.write(lines.map((line) => `${escapeControls(line)}\n`).join(''))
  if (session !== undefined) note(io, `note: tested with the rules of the client ${session}`)
  for (const line of unusable) note(io, `note: ${line}`)
  if (remedy !== undefined) note(io, `remedy: ${remedy}`)
  return allowed
}
