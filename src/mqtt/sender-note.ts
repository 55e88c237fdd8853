// Who has published a message, as outputs need it. It travels beside the message, so clients can neither set nor read it.
//
//   [\u0001] [\u0003 TIME , OFFSET \u0003] OUTPUT \0 CLIENT \0 USER
//
//   \u0001   the message had the retain flag, and this copy has not
//   \u0003   it is a dead letter of an output, or the replay of one

export interface Sender {
  /** The output or bridge that has published it. Each field is empty if there is none. */
  readonly output: string
  readonly client: string
  readonly user: string
}

/** How a message has first reached an output. */
export interface FirstArrival {
  /** In Unix milliseconds. */
  readonly atMs: number
  readonly offset: number
  readonly retain: boolean
}

/** In place of the name of an output: no output gets the message. */
export const allOutputs = '*'

const retainedMark = '\u0001'
const arrivalMark = '\u0003'

/** The value for `Message.sender`. Only the user can contain U+0000. */
export function senderNote(output: string, client: string, user: string): string {
  return `${output}\0${client}\0${user}`
}

export function parseSenderNote(note: string | undefined = '\0\0'): Sender {
  const first = note.indexOf('\0')
  const second = note.indexOf('\0', first + 1)
  const output = note.slice(note.lastIndexOf(arrivalMark, first) + 1 || (wasRetained(note) ? 1 : 0), first)
  return { output, client: note.slice(first + 1, second), user: note.slice(second + 1) }
}

/** For a copy that must not replace the retained message again. */
export function markRetained(note: string | undefined = '\0\0'): string {
  return retainedMark + note
}

export function wasRetained(note: string | undefined): boolean {
  return note !== undefined && note.startsWith(retainedMark)
}

/** The note of a dead letter of an output, and of its replay. */
export function replayNote(client: string, user: string, { atMs, offset, retain }: FirstArrival): string {
  return `${retain ? retainedMark : ''}${arrivalMark}${atMs},${offset}${arrivalMark}${senderNote('', client, user)}`
}

/** Undefined: the note is not from `replayNote`. */
export function firstArrivalOf(note: string | undefined): FirstArrival | undefined {
  const retain = wasRetained(note)
  const start = retain ? 1 : 0
  if (note?.[start] !== arrivalMark) return undefined
  const [atMs, offset] = note.slice(start + 1, note.indexOf(arrivalMark, start + 1)).split(',')
  return { atMs: Number(atMs), offset: Number(offset), retain }
}
