import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { root, run } from '../../../support/program.ts'
import { record, type Recording, type Setup } from './brokers.ts'
import { differences } from './differences.ts'
import { deliveries, refusals, restarts, restrictions } from './situations.ts'

const setups: readonly Setup[] = [
  { situations: deliveries },
  { situations: restarts },
  { situations: refusals, options: restrictions, listenerOptions: ['max_qos 1'] },
]

test('the manual lists exactly the differences from Mosquitto on the wire', { timeout: 180_000 }, async ({ skip }) => {
  const { out } = await run('mosquitto', ['-h'])
  skip(!out.includes('version 2.0.11'), 'the manual describes Mosquitto 2.0.11 of Debian 12')
  const mosquitto: Recording[] = []
  const godwit: Recording[] = []
  for (const setup of setups) {
    const [theirs, ours] = await Promise.all([record('Mosquitto', setup), record('godwit', setup)])
    mosquitto.push(...theirs)
    godwit.push(...ours)
  }
  const found = differences(mosquitto, godwit)
  const listed = ['docs/guides/mosquitto.md', 'bench/reports/mosquitto.md'].flatMap(listedDifferences)
  expect({
    unlisted: found.filter((row) => !listed.includes(row)),
    outdated: listed.filter((row) => !found.includes(row)),
  }).toEqual({ unlisted: [], outdated: [] })
})

/** The first three cells of each row that has an explanation in its fourth. */
function listedDifferences(file: string): string[] {
  const page = readFileSync(join(root, file), 'utf8')
  const section = page.split('\n## ').find((text) => text.startsWith('On the wire')) ?? ''
  const tables = section.split('\n\n').filter((text) => text.startsWith('|'))
  return tables
    .flatMap((table) => table.split('\n').slice(2))
    .map((row) => row.split(/ *\| */).slice(1))
    .filter((cells) => cells[3])
    .map((cells) => cells.slice(0, 3).join(' | '))
}
