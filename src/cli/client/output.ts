import { Option, type Command } from 'commander'
import { flagParser } from '../flags.ts'
import { parseFormat, type Format } from './format.ts'

/** The values of `outputFlags`, by commander's names. */
export interface OutputFlags {
  readonly format?: Format
  readonly json?: true
  readonly pretty?: true
  readonly verbose?: true
  readonly newline: boolean
}

/** Adds the flags that say how to print messages. */
export function outputFlags(command: Command): Command {
  return command
    .optionsGroup('Output:')
    .option('-v, --verbose', 'print the topic before the payload')
    .addOption(
      new Option('-F, --format <format>', 'output format, such as "%t %p"; see below; overrides -v').argParser(
        flagParser(parseFormat),
      ),
    )
    .addOption(new Option('--json', 'print each message as a line of JSON').conflicts(['format', 'verbose']))
    .option('--pretty', 'indent the JSON of --json and of the formats %j and %J')
    .option('-N, --no-newline', 'print no newline after each message')
}

export const formatHelp = `
Format: %t topic, %p payload, %x and %X payload in hexadecimal (%.2:x in groups: 18:83), %l payload size, %q QoS,
  %f and %d payload as a floating point number of 4 or 8 bytes, %r retain flag, %m packet id, %I and %U time of arrival,
  @Y @m @d @H @M @S @N and other parts of it, as in strftime, %j and %J JSON with the payload as text or as JSON,
  %A %C %D %E %F %P %R %S properties (mqttv5), %% \\n \\t \\0. Widths as in printf: %-20t, %5l.

On a terminal, control characters in messages are printed as escapes such as \\u001b. A pipe gets the original bytes.`
