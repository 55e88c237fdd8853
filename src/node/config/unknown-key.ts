import { confOptions } from './mosquitto/options.ts'
import { keysAt } from './schema.ts'
import { didYouMean } from './suggest.ts'

/** Words that people try, and that are spelled too differently for `didYouMean`. */
const synonyms = new Map([
  ['log', 'logTo'],
  ['where', 'when'],
])

/** The maps into which people copy the options of a mosquitto.conf. */
const optionPlaces = /^(auth|limits|listeners\.\d+|bridges\.[^.]+)?$/

/** The text that follows "unknown key", or nothing. @param path of the map that has the key */
export function unknownKeyHint(path: readonly PropertyKey[], key: string): string {
  const known = keysAt(path)
  const synonym = synonyms.get(key)
  if (synonym !== undefined && known.includes(synonym)) return didYouMean(synonym, known)
  return didYouMean(key, known) || (optionPlaces.test(path.join('.')) ? mosquittoHint(key, path[0] === 'bridges') : '')
}

function mosquittoHint(key: string, isInBridge: boolean): string {
  const name = key.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`)
  const option = confOptions.get(name)
  if (option === undefined || (option.scope === 'bridge') !== isInBridge) return ''
  if (option.effect !== 'converted') return `; Mosquitto's ${name} has no equivalent: ${option.note}`
  // The notes of these options name no key.
  if (/plugin|include_dir/.test(name)) return `; ${name} works only in a mosquitto.conf`
  return `; Mosquitto's ${name} corresponds to ${option.note}`
}
