import { kafkaCopyOrigin, noOrigin, type Origin, sparkplugPart } from '../../base/message/origin.ts'

// Formats 6 to 9 have the origin of a message in one text, the sender note:
//
//   [\u0001] [\u0003 TIME , OFFSET \u0003] OUTPUT [\u0006 BIRTH \u0006] [\u0005 ADDRESS … \u0005] [\u0004 SHARE [\t | \n]] \0 CLIENT \0 USER
//
//   \u0001   `wasRetained`            \u0005   around each of `partitioned`
//   \u0003   around `firstArrival`    \u0004   `shareUserOf`, as JSON
//   \t       `isOutdated`             \n       `isUnretained`

/** A note has this text in place of OUTPUT for `isRetainOnly`. */
const retainOnlyOutput = '*'
/** A note has these texts in place of BIRTH for `isDeletion` and `kafka.isCopy`. */
const deletionBirth = '"deletion"'
const kafkaCopyBirth = '"copy"'

const senderNote = new RegExp(
  [
    /^(?<retained>\x01*)/,
    /(?:\x03(?<atMs>[^,]*),(?<offset>[^\x03]*)\x03)?/,
    /(?<output>[^\0\x04-\x06]*)/,
    /(?:\x06(?<birth>[^\0\x06]*)\x06)?/,
    /(?:\x05(?<addresses>[^\0\x04]*)\x05)?/,
    /(?:\x04(?<share>"(?:[^"\\\0-\x1f]|\\["\\bfnrt]|\\u[\da-f]{4})*")(?<space>[\t\n]*))?/,
    /\0(?<client>[^\0]*)\0(?<user>[^]*)$/,
  ]
    .map(({ source }) => source)
    .join(''),
)

/** A text that is no sender note gives no origin, because its message must not be lost. */
export function parseSenderNote(note: string): Origin {
  const parts: Partial<Record<string, string>> | undefined = senderNote.exec(note)?.groups
  if (parts === undefined || note === '\0\0') return noOrigin
  const { retained, atMs, offset, output = '', birth, addresses, share, space = '', client = '', user = '' } = parts
  const shareUser = share === undefined ? user : (JSON.parse(share) as string)
  return {
    ...parseStreamNote(birth),
    client,
    user,
    aboutUser: shareUser === user ? undefined : shareUser,
    output: output === retainOnlyOutput ? '' : output,
    partitioned: addresses?.split('\x05') ?? noOrigin.partitioned,
    firstArrival: atMs === undefined ? undefined : { atMs: Number(atMs), offset: Number(offset) },
    wasRetained: retained !== '',
    isRetainOnly: output === retainOnlyOutput,
    isOutdated: space.endsWith('\t'),
    isUnretained: space.endsWith('\n'),
  }
}

/** The segments of a queue or a named stream have only BIRTH. */
export function parseStreamNote(birth: string | undefined): Origin {
  if (birth === deletionBirth) return { ...noOrigin, isDeletion: true }
  if (birth === kafkaCopyBirth) return kafkaCopyOrigin
  return { ...noOrigin, sparkplug: sparkplugPart(birth) }
}

// The body of a message has the sender note in one text with the client id of a retained message, and with its owner:
//
//   [CLIENT ID] [\0 \u0002 OWNER] [\0 SENDER NOTE]

/** Where the client id ends in `bytes[start, end)`. */
export function endOfClientId(bytes: Uint8Array, start: number, end: number): number {
  let at = start
  while (at < end && bytes[at] !== 0) at++
  return at
}

/** Reads the owner and the sender note that follow the client id in the body of a message. */
export function parsePublisherText(text: string): Origin {
  const [, retainedOwner, note = ''] = /^[^\0]*(?:\0\x02([^\0]*))?(?:\0([^]*))?$/.exec(text) ?? []
  const origin = parseSenderNote(note)
  return retainedOwner === undefined ? origin : { ...origin, retainedOwner }
}
