import { answerOf, answerRecord, type Question, type RuleAnswer } from '../../publish/admission/rule-test.ts'
import type { AclTestFlags } from '../acl.ts'
import { checkUsage, usageError } from '../flags.ts'
import { type Io, note } from '../io.ts'
import { printRecord } from '../output.ts'
import { escapeControls } from '../terminal.ts'
import { readRules } from './source.ts'

/** Prints whether a client may do something, and which rule decides. @returns whether it is allowed */
export function testAccess(question: Question, flags: AclTestFlags, io: Io): boolean {
  const { policies, config } = readRules(flags, io)
  const { groups = [], tenant } = config?.auth?.users?.users.get(question.user) ?? {}
  const subject = { user: question.user, groups: [...groups, ...(flags.group ?? [])], clientId: flags.client ?? '' }
  const { retain, will } = flags
  if (question.action === 'sub' && (retain || will)) throw usageError('--retain and --will need pub')
  const answer = checkUsage('', () =>
    answerOf(policies, subject, { ...question, retain, will, hasTenant: tenant !== undefined }),
  )
  if (flags.json) printRecord(io, { ...answerRecord(question, subject, answer) })
  else {
    io.stdout.write(text(question, answer))
    for (const line of answer.unusable) note(io, `note: ${escapeControls(line)}`)
  }
  return answer.allowed
}

function text({ user, action, topic }: Question, { allowed, decisions, receiving }: RuleAnswer): string {
  const who = user === '' ? 'an anonymous client' : user
  const may = `${allowed ? 'may' : 'may not'} ${action === 'pub' ? 'publish' : 'subscribe'} to ${topic}`
  const lines = [
    `${allowed ? 'allowed' : 'denied'}: ${who} ${may}`,
    ...decisions.map(({ action, why }) => `  ${action}: ${why}`),
    ...(receiving ? [`  receive: ${receiving.delivered} of the messages: ${receiving.why}`] : []),
  ]
  return lines.map((line) => `${escapeControls(line)}\n`).join('')
}
