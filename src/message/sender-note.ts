// Who has published a message, as outputs need it. It travels beside the message, so clients can neither set nor read it.
//
//   [\u0001] [\u0003 TIME , OFFSET \u0003] OUTPUT [\u0006 BIRTH \u0006] [\u0005 ADDRESS … \u0005] [\u0004 SHARE [\t | \n]] \0 CLIENT \0 USER
//
//   \u0001   the message had the retain flag, and this copy has not
//   \u0003   it is a dead letter of an output, or the replay of one
//   \u0006   around what its Sparkplug birth says about the message, as JSON, which has no control characters
//   \u0005   around each queue or stream whose partition gets a copy of its own
//   \u0004   the user whose share of a buffer it uses, as JSON, if that is not USER. Earlier releases take it as a part of OUTPUT
//   \t       another node has set a newer retained message for its topic. To JSON it is white space
//   \n       there was no room to retain it

export interface Sender {
  /** The output or bridge that has published it. Each field is empty if there is none. */
  readonly output: string
  readonly client: string
  readonly user: string
  /** Whose share of a buffer it uses: `user`, or the user that an event or a dead letter is about. */
  readonly shareUser: string
}

/** How a message has first reached an output. */
export interface FirstArrival {
  /** In Unix milliseconds. */
  readonly atMs: number
  readonly offset: number
  readonly retain: boolean
}

/** In place of the name of an output: only the retain flag of the message is new, so only bridges get it. */
export const allOutputs = '*'

const retainedMark = '\u0001'
/** The store uses U+0002 before the note, for the owner of a retained message. */
const shareMark = '\u0004'
const arrivalMark = '\u0003'
const partitionMark = '\u0005'
const birthMark = '\u0006'

/** The whole note of a copy that only Kafka consumers get. It is in place of a birth, because a stream keeps no other part of a note. */
export const copyNote = `${birthMark}"copy"${birthMark}\0\0`

/** The value for `Message.sender`. Only the user can contain U+0000. */
export function senderNote(output: string, client: string, user: string, shareUser = user): string {
  return `${output}${shareUser === user ? '' : shareMark + JSON.stringify(shareUser)}\0${client}\0${user}`
}

/** The note of a message that the broker publishes about a user. */
export function noteAbout(user: string): string | undefined {
  return user === '' ? undefined : senderNote('', '', '', user)
}

/** Whether an output has published the message. It allocates nothing. */
export function isNoteOf(output: string, note: string): boolean {
  const next = note[output.length]
  return (
    note.startsWith(output) && (next === '\0' || next === shareMark || next === partitionMark || next === birthMark)
  )
}

/** Replaces the addresses in a note. */
export function withPartitioned(note = '\0\0', addresses: readonly string[]): string | undefined {
  const headEnd = note.indexOf('\0')
  const share = note.lastIndexOf(shareMark, headEnd)
  const end = share < 0 ? headEnd : share
  const list = addresses.length === 0 ? '' : partitionMark + addresses.join(partitionMark) + partitionMark
  const changed = withoutAddresses(note.slice(0, end)) + list + note.slice(end)
  return changed === '\0\0' ? undefined : changed
}

export function isPartitioned(note: string | undefined, address: string): boolean {
  if (note?.includes(partitionMark) !== true) return false
  return note.lastIndexOf(partitionMark + address + partitionMark, note.indexOf('\0')) >= 0
}

function withoutAddresses(output: string): string {
  const mark = output.indexOf(partitionMark)
  return mark < 0 ? output : output.slice(0, mark)
}

function outputIn(head: string): string {
  const mark = head.indexOf(birthMark)
  return mark < 0 ? withoutAddresses(head) : head.slice(0, mark)
}

export function birthNoteOf(note: string | undefined): string | undefined {
  const start = note?.indexOf(birthMark) ?? -1
  return start < 0 || start > note!.indexOf('\0')
    ? undefined
    : note!.slice(start + 1, note!.indexOf(birthMark, start + 1))
}

/** In place of a birth, where the retain flag is lost: the message has deleted a retained one. */
export const deletionNote = '"deletion"'

/** What a stream keeps of a message besides its packet. */
export function streamNoteOf(message: {
  retain: boolean
  payloadLength: number
  sender?: string | undefined
}): string | undefined {
  const isDeletion = message.payloadLength === 0 && (message.retain || wasRetained(message.sender))
  return isDeletion ? deletionNote : birthNoteOf(message.sender)
}

export function birthNoteBytes(note: string | undefined): number {
  // The usual note begins with its client, and needs no search.
  return note === undefined || note.charCodeAt(0) === 0 ? 0 : (birthNoteOf(note)?.length ?? 0)
}

/** Replaces or removes the part about the birth. */
export function withBirthNote(note = '\0\0', birthNote: string | undefined): string | undefined {
  const start = note.search(/[\0\x04-\x06]/)
  const end = note[start] === birthMark ? note.indexOf(birthMark, start + 1) + 1 : start
  const changed =
    note.slice(0, start) + (birthNote === undefined ? '' : birthMark + birthNote + birthMark) + note.slice(end)
  return changed === '\0\0' ? undefined : changed
}

export function parseSenderNote(note: string | undefined = '\0\0'): Sender {
  const first = note.indexOf('\0')
  const second = note.indexOf('\0', first + 1)
  const head = note.slice(note.lastIndexOf(arrivalMark, first) + 1 || (wasRetained(note) ? 1 : 0), first)
  const client = note.slice(first + 1, second)
  const user = note.slice(second + 1)
  const mark = head.indexOf(shareMark)
  if (mark < 0) return { output: outputIn(head), client, user, shareUser: user }
  return {
    output: outputIn(head.slice(0, mark)),
    client,
    user,
    shareUser: JSON.parse(head.slice(mark + 1)) as string,
  }
}

/** For a copy that must not replace the retained message again. */
export function markRetained(note: string | undefined = '\0\0'): string {
  return retainedMark + note
}

export function markOutdated(note: string | undefined): string {
  return withMark('\t', note)
}

export function markUnretained(note: string | undefined): string {
  return withMark('\n', note)
}

function withMark(mark: string, note = '\0\0'): string {
  const end = note.indexOf('\0')
  const share = note.lastIndexOf(shareMark, end) < 0 ? shareMark + JSON.stringify(parseSenderNote(note).user) : ''
  return `${note.slice(0, end)}${share}${mark}${note.slice(end)}`
}

export function isOutdated(note: string | undefined): boolean {
  return note !== undefined && note[note.indexOf('\0') - 1] === '\t'
}

export function isUnretained(note: string | undefined): boolean {
  return note !== undefined && note[note.indexOf('\0') - 1] === '\n'
}

export function wasRetained(note: string | undefined): boolean {
  return note !== undefined && note.startsWith(retainedMark)
}

/** The note of a dead letter of an output, and of its replay. */
export function replayNote(
  client: string,
  user: string,
  { atMs, offset, retain }: FirstArrival,
  shareUser = user,
): string {
  return `${retain ? retainedMark : ''}${arrivalMark}${atMs},${offset}${arrivalMark}${senderNote('', client, user, shareUser)}`
}

/** Undefined: the note is not from `replayNote`. */
export function firstArrivalOf(note: string | undefined): FirstArrival | undefined {
  const retain = wasRetained(note)
  const start = retain ? 1 : 0
  if (note?.[start] !== arrivalMark) return undefined
  const [atMs, offset] = note.slice(start + 1, note.indexOf(arrivalMark, start + 1)).split(',')
  return { atMs: Number(atMs), offset: Number(offset), retain }
}
