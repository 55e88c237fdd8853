import { Command, type Option } from 'commander'
import { readFile } from '../read-file.ts'

/** A command that also takes its options from a file (`-o`), as Mosquitto's clients do. */
export class ClientCommand extends Command {
  constructor(name: string) {
    super(name)
    this.helpOption('--help', 'show this help')
  }

  /** The options of the file come first, so that those of the command line override them. */
  override parseOptions(args: string[]): ReturnType<Command['parseOptions']> {
    const file = this.#optionsFile(args)
    return super.parseOptions(file === undefined ? args : [...this.#readOptions(file), ...args])
  }

  #optionsFile(args: readonly string[]): string | undefined {
    for (let at = 0; at < args.length; at++) {
      const option = this.#option(args[at]!)
      if (option?.long === '--options-file') return args[at + 1]
      // `-m -o` is a message.
      if (option?.required && !option.variadic) at++
    }
    return undefined
  }

  /** One option a line: `-h host`. The rest of the line is the value, which may contain spaces. */
  #readOptions(file: string): string[] {
    return readFile(file)
      .split('\n')
      .map((line) => line.trim())
      .filter((line) => line !== '' && !line.startsWith('#'))
      .flatMap((line) => {
        const [flag, value] = /^(\S+)(?:\s+(.*))?$/.exec(line)!.slice(1) as [string, string | undefined]
        if (value === undefined) return [flag]
        return [flag, ...(this.#option(flag)?.variadic ? value.split(/\s+/) : [value])]
      })
  }

  #option(flag: string): Option | undefined {
    return this.options.find((option) => [option.short, option.long].includes(flag))
  }
}
