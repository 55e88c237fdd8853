import { machine } from '../../../base/platform/machine.ts'
import { faultText } from '../files.ts'
import { ConfigError, type Problem } from '../problem.ts'

export const results = ['converted', 'ignored', 'unsupported'] as const
type Result = (typeof results)[number]

/** An option in a mosquitto.conf, and what the conversion did with it. Its value may be a secret and is never shown. */
export class ConfLine {
  result: Result = 'unsupported'
  note = ''
  /** The start does not list it, because it changes nothing or another line gives the reason. */
  isQuiet = false
  /** How godwit would lose messages or allow more than this line says. It does not start then. */
  obstacle: string | undefined = undefined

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

  /** The words before a comment. */
  get words(): string[] {
    return this.value.match(/^[^]*?(?=(?:^|\s)#|$)/)![0].match(/\S+/g) ?? []
  }

  mark(result: Result, note: string, isQuiet = false): void {
    this.isQuiet = isQuiet
    this.result = result
    this.note = note
  }

  /** @throws ConfigError */
  flag(): boolean {
    if (!['true', 'false', '1', '0'].includes(this.word)) throw this.mistake('must be true or false')
    return this.word === 'true' || this.word === '1'
  }

  /** Negative numbers mean the same as 0. @throws ConfigError */
  number(): number {
    if (!/^-?[0-9]{1,15}$/.test(this.word)) throw this.mistake('must be a whole number')
    return Math.max(0, Number(this.word))
  }

  /** @throws ConfigError */
  choice<T extends string>(...values: T[]): T {
    if (!values.includes(this.word as T)) throw this.mistake(`must be one of ${values.join(', ')}`)
    return this.word as T
  }

  /** Absolute, because Mosquitto resolves names in the working directory. @throws ConfigError */
  file(): string {
    return machine.absolute(this.text())
  }

  /** @throws ConfigError */
  text(): string {
    if (this.value === '') throw this.mistake('needs a value')
    return this.value
  }

  problem(message: string): Problem {
    return { source: this.source, line: this.line, key: this.option, message }
  }

  mistake(message: string): ConfigError {
    return new ConfigError([this.problem(message)])
  }

  /** @throws ConfigError that names this line */
  reading<T>(path: string, read: (path: string) => T): T {
    try {
      return read(path)
    } catch (error) {
      throw this.mistake(`cannot read ${path}: ${faultText(error)}`)
    }
  }
}

/** The options of a mosquitto.conf and of its `include_dir`s, in the order that Mosquitto reads them. @throws ConfigError */
export function readConf(file: string, text: string): ConfLine[] {
  return linesIn(file, text).flatMap((line) => (line.option === 'include_dir' ? [line, ...included(line)] : [line]))
}

function included(line: ConfLine): ConfLine[] {
  const directory = line.text()
  const names = line.reading(directory, machine.namesIn).filter((name) => /.\.conf$/.test(name))
  const files = names.sort(compareNames).map((name) => machine.join(directory, name))
  const lines = files.flatMap((file) => linesIn(file, line.reading(file, machine.readText)))
  line.mark('converted', `files read: ${names.length}`)
  for (const nested of lines)
    if (nested.option === 'include_dir') nested.mark('ignored', 'Mosquitto reads it only in the main file')
  return lines
}

/** The order of mosquitto.conf(5): A, a, B, b. */
function compareNames(a: string, b: string): number {
  const keyOf = (name: string): string => name.replace(/./gs, (character) => character.toUpperCase() + character)
  return keyOf(a) < keyOf(b) ? -1 : 1
}

function linesIn(file: string, content: string): ConfLine[] {
  return content.split('\n').flatMap((whole, at) => {
    const text = whole.trim()
    if (text === '' || text.startsWith('#')) return []
    const option = text.split(/\s/, 1)[0]!
    if (!/^[\w.-]{1,100}$/.test(option))
      throw new ConfigError([{ source: file, line: at + 1, message: 'is not a Mosquitto option: write NAME VALUE' }])
    return [new ConfLine(file, at + 1, option, text.slice(option.length).trim())]
  })
}
