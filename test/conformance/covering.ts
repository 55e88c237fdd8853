import { readFileSync } from 'node:fs'
import { test } from 'vitest'

// The normative statements of both standards, and the tests that cover them. A clause is written '5:MQTT-3.1.2-24' or
// '3.1.1:MQTT-3.1.2-24'. `cover.test.ts` checks that none is missing.

/**
 * All clauses of both standards in order, and whether they apply to servers. MQTT 3.1.1 does not always say so; there, all clauses that do
 * not apply only to clients are included.
 */
export const clauses: ReadonlyMap<string, boolean> = new Map([...standard('5', '5.0'), ...standard('3.1.1', '3.1.1')])

/** With `handle`, the program's own server accepts the WebSocket, and the broker sees only its bytes. */
const ofWebSocketServers = [
  'requires the WebSocket subprotocol "mqtt"',
  'closes the connection at a text frame, and ignores its content',
]

/**
 * Registers a test that covers the clauses `claimed`. Both arguments must be literals (the title may contain `${…}`), because
 * `cover.test.ts` reads them from the source.
 * @throws for an unknown clause
 */
export function covers(claimed: readonly string[], title: string, body: () => void | Promise<void>): void {
  for (const clause of claimed) if (!clauses.has(clause)) throw new Error(`no standard has a clause ${clause}`)
  const isSkipped = process.env['TEST_LISTENERS'] === 'handle' && ofWebSocketServers.includes(title)
  test.skipIf(isSkipped)(`${title} · ${claimed.join(' ')}`, body)
}

/** The rows of a table in this folder, without the header. */
export function rowsOf(file: string): string[][] {
  const [, ...lines] = readFileSync(new URL(file, import.meta.url), 'utf8').split('\n')
  return lines.filter((line) => line !== '').map((line) => line.split('\t'))
}

function standard(name: string, version: string): [clause: string, bindsServer: boolean][] {
  return rowsOf(`mqtt-${version}.tsv`).map(([id, binds]) => [`${name}:${id}`, binds?.toLowerCase() !== 'client'])
}
