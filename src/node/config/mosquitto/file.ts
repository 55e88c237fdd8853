import type { ParsedFile } from '../file.ts'
import { ConfigError, type Problem } from '../problem.ts'
import { Conversion } from './conversion.ts'

/**
 * Parses the configuration that `godwit config convert` would write. Places are those of the options in the mosquitto.conf.
 * Adds mistakes to `problems`, and returns undefined then.
 */
export function parseConf(
  source: string,
  text: string,
  problems: Problem[],
  parseYaml: (source: string, text: string, problems: Problem[]) => ParsedFile | undefined,
): ParsedFile | undefined {
  let conversion: Conversion
  try {
    conversion = new Conversion(source, text)
  } catch (error) {
    if (!(error instanceof ConfigError)) throw error
    return void problems.push(...error.problems)
  }
  const { config, leftOut, notes, obstacles, omitsListeners, isDataImplied } = conversion
  if (obstacles.length > 0) return void problems.push(...obstacles)
  // One line may be the reason for several listeners.
  if (config === undefined)
    return void problems.push(...new Map(leftOut.map((one) => [`${one.source}:${one.line}`, one])).values())
  const found: Problem[] = []
  const file = parseYaml(source, config, found)
  for (const { key = '', message } of found) problems.push({ ...conversion.placeOf(key), message })
  if (!file) return undefined
  const included = [...new Set(conversion.lines.map((line) => line.source))].filter((name) => name !== source)
  const where: ParsedFile['where'] = (path) => conversion.placeOf(path.join('.'))
  return { ...file, notes, omitsListeners, isDataImplied, included, where }
}
