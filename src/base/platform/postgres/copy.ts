// pg-copy-streams throws an uncaught error if another statement of the query returns rows. Sending those separately would add a round
// trip to each batch of an output.

import pg from 'pg'

/** The part of the driver's connection that its types leave out. */
interface CopyConnection {
  sendCopyFromChunk(bytes: Buffer): void
  endCopyFrom(): void
}

/** Runs statements of which one is `COPY … FROM STDIN`, and gives it `data`. */
export function copyFrom(client: pg.Client, statements: string, data: Buffer): Promise<void> {
  return new Promise((resolve, reject) => {
    const query = new pg.Query(statements, (error) => (error ? reject(error) : resolve()))
    const handleCopyInResponse = (connection: CopyConnection): void => {
      connection.sendCopyFromChunk(data)
      connection.endCopyFrom()
    }
    client.query(Object.assign(query, { handleCopyInResponse }))
  })
}
