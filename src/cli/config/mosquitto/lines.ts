import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { faultText } from '../../../config/files.ts'
import { ConfigError } from '../../../config/problem.ts'
import { readTextFile } from '../../read-file.ts'

export const results = ['converted', 'ignored', 'unsupported'] as const
type Result = (typeof results)[number]

/** An option in a mosquitto.conf, and what the conversion did with it. Its value may be a secret and is never shown. */
export class ConfLine {
  result: Result = 'unsupported'
  note = ''

  constructor(
    readonly source: string,
    readonly line: number,
    readonly option: string,
    readonly value: string,
  ) {}

  get place(): string {
    return `${this.source}:${this.line}`
  }

  /** Mosquitto ignores what follows a number or keyword. */
  get word(): string {
    return this.value.split(/\s/, 1)[0]!
  }

  mark(result: Result, note: string): void {
    this.result = result
    this.note = note
  }

  /** @throws ConfigError */
  flag(): boolean {
    if (!['true', 'false', '1', '0'].includes(this.word)) throw this.mistake('must be true or false')
    return this.word === 'true' || this.word === '1'
  }

  /** @throws ConfigError */
  number(): number {
    if (!/^[0-9]{1,15}$/.test(this.word)) throw this.mistake('must be a whole number')
    return Number(this.word)
  }

  /** @throws ConfigError */
  text(): string {
    if (this.value === '') throw this.mistake('needs a value')
    return this.value
  }

  mistake(message: string): ConfigError {
    return new ConfigError([{ source: this.source, line: this.line, key: this.option, message }])
  }
}

/** The options of a mosquitto.conf and of its `include_dir`s, in the order that Mosquitto reads them. @throws ConfigError */
export function readConf(file: string): ConfLine[] {
  return linesIn(file).flatMap((line) => (line.option === 'include_dir' ? [line, ...included(line)] : [line]))
}

function included(line: ConfLine): ConfLine[] {
  const directory = line.text()
  const names = reading(directory, () => readdirSync(directory)).filter((name) => /.\.conf$/.test(name))
  line.mark('converted', `files read: ${names.length}`)
  const lines = names.sort(compareNames).flatMap((name) => linesIn(join(directory, name)))
  for (const nested of lines)
    if (nested.option === 'include_dir') nested.mark('ignored', 'Mosquitto reads it only in the main file')
  return lines
}

/** The order of mosquitto.conf(5): A, a, B, b. */
function compareNames(a: string, b: string): number {
  const keyOf = (name: string): string => name.replace(/./gs, (character) => character.toUpperCase() + character)
  return keyOf(a) < keyOf(b) ? -1 : 1
}

function linesIn(file: string): ConfLine[] {
  const lines = reading(file, () => readTextFile(file)).split('\n')
  return lines.flatMap((whole, at) => {
    const text = whole.trim()
    if (text === '' || text.startsWith('#')) return []
    const option = text.split(/\s/, 1)[0]!
    if (!/^[\w.-]{1,100}$/.test(option))
      throw new ConfigError([
        { source: file, line: at + 1, message: 'is not an option of Mosquitto: write NAME VALUE' },
      ])
    return [new ConfLine(file, at + 1, option, text.slice(option.length).trim())]
  })
}

function reading<T>(source: string, read: () => T): T {
  try {
    return read()
  } catch (error) {
    throw new ConfigError([{ source, message: `cannot be read: ${faultText(error)}` }])
  }
}
