import { actionsOf, type Statement, whoText } from '../../access/rules.ts'
import type { AclFlags } from '../acl.ts'
import { type Column, jsonLines, rowsText, type ShowFlags } from '../output.ts'
import { type Io, note } from '../io.ts'
import { readRules } from './source.ts'

/** `godwit acl ls`. */
export function listRules(flags: AclFlags & ShowFlags, io: Io): void {
  const { policies, config } = readRules(flags, io)
  const numbered = config?.permissions?.length ?? 0
  const rules = policies
    .flatMap(({ stages }) => stages)
    .flatMap(({ statements }) => statements)
    .map((statement, at) => rowOf(statement, at < numbered ? at + 1 : null))
  io.stdout.write(flags.json ? jsonLines([{ rules }]) : rowsText(rules, columns, flags, io))
  if (policies.length === 0) note(io, 'there are no rules, so everything is allowed')
}

/** @param number null for a line of an acl_file */
function rowOf({ allows, who, actions: bits, patterns, place }: Statement, number: number | null) {
  return {
    number,
    effect: allows ? 'allow' : 'deny',
    who: who.everybody ? { everybody: who.everybody } : who,
    actions: actionsOf(bits),
    topics: patterns.map(({ text }) => text),
    source: place!.source,
    line: place!.line!,
  }
}

const columns: readonly Column<ReturnType<typeof rowOf>>[] = [
  { head: 'RULE', plain: ({ number }) => number ?? '-' },
  'effect',
  { head: 'WHO', plain: ({ who }) => whoText(who) },
  { head: 'ACTIONS', plain: ({ actions }) => actions.join(',') },
  { head: 'TOPICS', plain: ({ topics }) => topics.join(', ') },
  { head: 'SOURCE', plain: ({ source, line }) => `${source}:${line}` },
]
