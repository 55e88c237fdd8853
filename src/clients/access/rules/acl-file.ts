import { parseFilter } from '../../../base/message/topic.ts'
import { specialSpace, specialSpaceFault } from '../../../base/platform/text/typed-text.ts'
import type { LineError } from '../login/mosquitto-passwords.ts'
import { patternOf } from './placeholders.ts'
import { Act, type Policy, RuleStage, type Statement } from './rules.ts'
import { finish, itemsPerStep, linesOf, type Steps } from '../../../base/util/steps.ts'
import { TopicLines } from './topic-lines.ts'

// Reads Mosquitto's acl_file, with the same meaning as in Mosquitto 2.0 (mosquitto.conf(5)):
//
//   topic [read|write|readwrite|deny] TOPIC      for the user of the last `user` line, or for anonymous clients
//   user NAME
//   pattern [read|write|readwrite|deny] TOPIC    for every client; %c is its client id, %u its user name
//
// A client's topic lines are checked first, then the patterns; in each group, `deny` wins. Every subscription is
// accepted, and messages that may not be read are not delivered. `#` begins a comment only at the start of a line.
// There are no quotes. After an access type, spaces belong to the topic. Tabs do not separate words.
//
// Queues and streams, which Mosquitto does not have, need a line that allows reading `$queue/NAME` or `$stream/NAME`, and a
// consumer group one for `$share/GROUP/$stream/NAME`.
//
// One difference is stricter: a pattern that allows something does not apply to a client whose id or user name contains
// a slash, or begins with "$" where the topic begins. Patterns that deny do apply.

const read = Act.receive
// Write access includes retained messages and wills.
const write = Act.publish | Act.retain | Act.will
const accesses = new Map([
  ['read', read],
  ['write', write],
  ['readwrite', read | write],
  ['deny', read | write],
])

/**
 * Parses an acl_file. An empty one allows nothing.
 * @param source the name of the file, for explanations of decisions
 * @returns undefined when there are `problems`
 */
export function readAclFile(source: string, text: string, problems: LineError[]): Policy | undefined {
  return finish(readAcl(source, [text], problems))
}

/** As `readAclFile`, in steps. */
export function* readAcl(
  source: string,
  pieces: readonly string[],
  problems: LineError[],
  warnings: LineError[] = [],
): Steps<Policy | undefined> {
  const topics = new TopicLines(source)
  const patterns: Statement[] = []
  let user = ''
  let isValid = true
  let at = 0
  for (const whole of linesOf(pieces)) {
    if (++at % itemsPerStep === 0) yield
    const line = trimmed(whole)
    if (line === '' || line.startsWith('#')) continue
    // Only a warning, because Mosquitto accepts the line.
    if (specialSpace.test(line)) warnings.push({ line: at, message: specialSpaceFault })
    else if (/^\s*\w+ +\w*\t/.test(line))
      warnings.push({ line: at, message: 'a tab does not separate words: type a space instead' })
    try {
      const [keyword, rest] = firstWord(line)
      if (keyword === 'user') user = userOf(rest)
      else if (keyword === 'topic') topics.add({ user, text: line, number: at, ...accessOf(rest) })
      else if (keyword === 'pattern') patterns.push(patternLine(rest, { source, line: at }, line))
      else throw new Error(`a line begins with topic, pattern or user${notWith(keyword)}`)
    } catch (error) {
      isValid = false
      problems.push({ line: at, message: (error as Error).message })
    }
  }
  if (!isValid) return undefined
  return { stages: [topics, yield* RuleStage.of(patterns)], always: Act.subscribe | Act.shared }
}

/** Only a plain word is quoted: the file may be a password file that was named by mistake. */
function notWith(keyword: string): string {
  return /^[a-z]{1,12}:?$/i.test(keyword) ? `, not with "${keyword}"` : ''
}

function patternLine(rest: string, place: Statement['place'], text: string): Statement {
  const { allows, actions, topic } = accessOf(rest)
  // As in Mosquitto, no pattern applies to a client whose id or name contains a wildcard.
  return { allows, actions, patterns: [patternOf(topic, !allows)], who: { everybody: true, plain: true }, text, place }
}

function accessOf(rest: string): { allows: boolean; actions: number; topic: string } {
  const [word, more] = firstWord(rest)
  if (word === '') throw new Error('the topic is missing')
  // A single word is the topic, even "read".
  const access = more === '' ? 'readwrite' : word
  const actions = accesses.get(access)
  if (actions === undefined)
    throw new Error(
      `${JSON.stringify(word)} is not one of read, write, readwrite and deny, which a topic with spaces needs`,
    )
  // The group prefix keeps `parseFilter` from treating a topic that begins with $share as a shared subscription.
  const topic = parseFilter(`$share/checked/${more === '' ? word : more}`).filter
  return { allows: access !== 'deny', actions, topic }
}

function userOf(rest: string): string {
  const name = rest.replace(/^ +/, '')
  if (name === '') throw new Error('the user name is missing')
  return name
}

/** The first word, and the rest without the spaces between them. */
function firstWord(text: string): readonly [word: string, rest: string] {
  const from = text.replace(/^ +/, '')
  const end = from.indexOf(' ')
  return end < 0 ? [from, ''] : [from.slice(0, end), from.slice(end).replace(/^ +/, '')]
}

function trimmed(line: string): string {
  return line.replace(/[ \t\r\v\f]+$/, '')
}
