// pg-copy-streams is not used, because it throws an uncaught error if the socket has a further chunk ready after the end of the data.

import pg from 'pg'

// The binary format of COPY, with big-endian numbers:
//
//   signature (11) · flags (4) · length of the extension (4) · extension · rows · -1 (2)
//   row: number of fields (2) · for each field its length (4) and its bytes
const extensionAt = 15

/**
 * The rows of a query with their fields in PostgreSQL's binary form. An ordinary query returns `bytea` as hexadecimal text,
 * which takes several times as long to read.
 * @param select has no parameters, because COPY allows none, and returns no null
 */
export function copyOut(client: pg.Client, select: string): Promise<Buffer[][]> {
  return new Promise<Buffer>((resolve, reject) => {
    const pieces: Buffer[] = []
    const query = new pg.Query(`copy (${select}) to stdout (format binary)`)
    // The driver reuses the memory of a message.
    const handleCopyData = ({ chunk }: { chunk: Buffer }): void => void pieces.push(Buffer.from(chunk))
    query.on('error', reject)
    query.on('end', () => resolve(Buffer.concat(pieces)))
    client.query(Object.assign(query, { handleCopyData }))
  }).then(rowsOf)
}

function rowsOf(bytes: Buffer): Buffer[][] {
  const rows: Buffer[][] = []
  let at = extensionAt + 4 + bytes.readUInt32BE(extensionAt)
  for (let count = bytes.readInt16BE(at); count >= 0; count = bytes.readInt16BE(at)) {
    const fields: Buffer[] = []
    for (at += 2; fields.length < count;) {
      const start = at + 4
      at = start + bytes.readUInt32BE(at)
      fields.push(bytes.subarray(start, at))
    }
    rows.push(fields)
  }
  return rows
}
