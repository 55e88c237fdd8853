import type { LetterDetails } from '../destinations/dead-letters.ts'
import { noOrigin, type Origin, shareUserOf } from '../message/origin.ts'
import { deletionBirth, kafkaCopyBirth, parseSenderNote, retainOnlyOutput } from '../older-formats/sender-note.ts'
import type { RecordReader, RecordWriter } from '../store/records/codec.ts'

// Release 0.4.0 sends and expects the origin of a message as the text that `older-formats/sender-note.ts` describes. A fact that
// this text has no place for does not reach such a node.

/** Whether the writer's bytes go to a node of 0.4.0. */
export function takesSenderNotes({ wireVersion }: RecordWriter): boolean {
  return wireVersion !== undefined && wireVersion < 4
}

/** In the body of a message, in place of the origin and the client id. */
export function writePublisherText(writer: RecordWriter, origin: Origin, clientId = ''): void {
  const owner = origin.retainedOwner === undefined ? '' : `\0\x02${origin.retainedOwner}`
  const note = senderNoteOf(origin)
  writer.text(clientId + owner + (note === '' ? '' : `\0${note}`))
}

/** At the end of a `publish` frame, in place of the origin. */
export function writeNoteAndOwner(writer: RecordWriter, origin: Origin): void {
  writer.text(senderNoteOf(origin))
  if (origin.retainedOwner !== undefined) writer.text(origin.retainedOwner)
}

/** @throws CorruptRecordError */
export function readNoteAndOwner(note: string, reader: RecordReader): Origin {
  const origin = parseSenderNote(note)
  return reader.left > 0 ? { ...origin, retainedOwner: reader.text() } : origin
}

/** What goes with a dead letter that a drain moves. The counterpart of `parseLetterNote`. */
export function letterNoteOf({ owner, seconds, origin }: LetterDetails): string {
  if (seconds === undefined) return owner
  const note = senderNoteOf(origin)
  return `\0${seconds}\0${owner}${note === '' ? '' : `\0${note}`}`
}

/** Empty: the origin has nothing that belongs into a sender note. */
function senderNoteOf(origin: Origin): string {
  if (origin === noOrigin) return ''
  const { client, user, firstArrival, partitioned, isOutdated, isUnretained } = origin
  const birth = birthOf(origin)
  const space = isUnretained ? '\n' : isOutdated ? '\t' : ''
  const shareUser = shareUserOf(origin)
  const note = [
    origin.wasRetained ? '\x01' : '',
    firstArrival === undefined ? '' : `\x03${firstArrival.atMs},${firstArrival.offset}\x03`,
    origin.isRetainOnly ? retainOnlyOutput : origin.output,
    birth === undefined ? '' : `\x06${birth}\x06`,
    partitioned.length === 0 ? '' : `\x05${partitioned.join('\x05')}\x05`,
    shareUser === user && space === '' ? '' : `\x04${JSON.stringify(shareUser)}${space}`,
    `\0${client}\0${user}`,
  ].join('')
  return note === '\0\0' ? '' : note
}

function birthOf({ isKafkaCopy, isDeletion, birth }: Origin): string | undefined {
  if (isKafkaCopy) return kafkaCopyBirth
  return isDeletion ? deletionBirth : birth
}
