// Fast reading and writing of users files in their usual layout, with one entry for each user. This takes 1 µs per
// user; a YAML parser needs 80 µs.
//
//   # comment                      ┐
//   users:                         ┘ head
//     anna:                        ┐
//       password: "$argon2id$…"    ┘ entry
//     bob: …

import { itemsPerStep, type Steps } from '../../../base/util/steps.ts'

/** The parts of a users file. The head and all entries together are the whole text. */
export interface Layout {
  readonly head: string
  /** Spaces before a user name. */
  readonly indent: number
  /** Positions of the entries in the text. */
  readonly starts: readonly number[]
}

export type EntryFields = Readonly<Record<string, string | boolean | readonly string[]>>

const headPattern = /^((?: *(?:#.*)?\n)*)(?:users:(?: *\{ *\})?( *(?: #.*)?)\n)?/

/** @param text must end with a line feed. @returns undefined when the file has another layout */
export function* layoutOf(text: string): Steps<Layout | undefined> {
  const [whole, comments = '', comment = ''] = headPattern.exec(text)!
  const head = `${comments}users:${comment}\n`
  const rest = text.slice(whole.length)
  const [, spaces] = /^(?: *(?:#.*)?\n)*( *)[^ #\n]/.exec(rest) ?? []
  if (spaces === undefined) return { head: head + rest, indent: 2, starts: [] }
  const indent = spaces.length
  if (indent === 0) return undefined
  const starts: number[] = []
  /** Where the comments directly above a user begin, which belong to the entry; -1: there are none. */
  let commentsAt = -1
  let lines = 0
  for (let start = whole.length; start < text.length; start = text.indexOf('\n', start) + 1) {
    if (++lines % itemsPerStep === 0) yield
    let at = start
    while (text[at] === ' ') at++
    const isUserIndent = at - start === indent
    if (text[at] === '#' && isUserIndent) {
      if (commentsAt < 0) commentsAt = start
      continue
    }
    if (text[at] !== '#' && text[at] !== '\n') {
      if (at - start < indent) return undefined
      if (isUserIndent) starts.push(commentsAt < 0 ? start : commentsAt)
    }
    commentsAt = -1
  }
  return { head: head + text.slice(whole.length, starts[0]), indent, starts }
}

const nameLine = /^ +(?:([\w][\w.@/+-]*)|"([^"\\]+)"): *$/
const fieldLine = /^( +)(password|oldPassword|oldPasswordUntil|scram|certificate|tenant|groups|clientId): +(.*?) *$/
const quoted = /^"([^"\\]*)"$/
const plain = /^[$A-Za-z](?:[\w$=+/.@-]|,(?=\S)|:(?=\S))*$/
const flags = new Map([
  ['true', true],
  ['false', false],
])
const notText = /^(?:true|false|null)$/i

/** Parses an entry whose fields have one line each. @returns undefined when the entry needs a YAML parser */
export function readEntry(text: string): { name: string; fields: EntryFields } | undefined {
  const lines = text.split('\n').filter((line) => !/^ *(#|$)/.test(line))
  const [, word, quotedName] = nameLine.exec(lines[0]!) ?? []
  const name = word ?? quotedName
  if (name === undefined) return undefined
  const fields: Record<string, EntryFields[string]> = {}
  const nameIndent = lines[0]!.search(/[^ ]/)
  let indent: string | undefined
  for (let at = 1; at < lines.length; at++) {
    const [, spaces, key, written] = fieldLine.exec(lines[at]!) ?? []
    if (key === undefined || key in fields || (indent ??= spaces) !== spaces || indent!.length <= nameIndent)
      return undefined
    const value = key === 'groups' ? listOf(written!) : key === 'certificate' ? flags.get(written!) : textOf(written!)
    if (value === undefined) return undefined
    fields[key] = value
  }
  return indent === undefined ? undefined : { name, fields }
}

function textOf(written: string): string | undefined {
  return quoted.exec(written)?.[1] ?? (plain.test(written) && !notText.test(written) ? written : undefined)
}

function listOf(written: string): readonly string[] | undefined {
  if (!written.startsWith('[') || !written.endsWith(']')) return undefined
  const items = written.slice(1, -1).split(',')
  const texts = items.flatMap((item) => textOf(item.trim()) ?? [])
  return texts.length === items.length ? texts : undefined
}

export function writeEntry(name: string, fields: EntryFields, indent: number): string {
  const space = ' '.repeat(indent)
  const lines = Object.entries(fields).map(([key, value]) => {
    const text =
      typeof value !== 'object' ? JSON.stringify(value) : `[${value.map((item) => JSON.stringify(item)).join(', ')}]`
    return `${space}${space}${key}: ${text}\n`
  })
  return `${space}${/^[A-Za-z][\w.@-]*$/.test(name) ? name : JSON.stringify(name)}:\n${lines.join('')}`
}
