import { Command, InvalidArgumentError } from 'commander'
import { readDataPath } from '../../base/platform/files/data-location.ts'
import { parseDuration, parseSize } from '../../admin/api/units.ts'
import { parseFilter, parseTopicName, type QoS } from '../../base/message/topic.ts'
import { usageError, type Io } from './io.ts'

// Parsers of flags for commander. Their errors become usage errors that name the flag.

/** A whole number. */
export function integer(min: number, max: number): (text: string) => number {
  return (text) => {
    const value = Number(text)
    if (/^[0-9]+$/.test(text) && value >= min && value <= max) return value
    throw new InvalidArgumentError(`It must be a whole number from ${min} to ${max}.`)
  }
}

/** A number of seconds, or a percentage: anything from `least` to `most`. */
export function decimal(min: number, max: number): (text: string) => number {
  return (text) => {
    const value = Number(text)
    if (/^[0-9.]+$/.test(text) && value >= min && value <= max) return value
    throw new InvalidArgumentError(`It must be a number from ${min} to ${max}.`)
  }
}

/**
 * A time such as 90s, 10m, 1h or 7d, in seconds. The unit is required: with `--offline-for 30`, days may be meant.
 */
export function duration(maxDays = 36_500): (text: string) => number {
  return (text) => {
    const seconds = parseDuration(text)
    if (seconds >= 1 && seconds <= maxDays * 86_400) return seconds
    throw new InvalidArgumentError(`It must be a duration such as 90s, 10m, 1h or 7d, up to ${maxDays}d.`)
  }
}

/** A size such as 500M or 2GiB, in bytes. */
export function byteSize(text: string): number {
  const bytes = parseSize(text)
  if (Number.isNaN(bytes)) throw new InvalidArgumentError('It must be a size such as 500M or 2G.')
  return bytes
}

export function qos(text: string): QoS {
  return integer(0, 2)(text) as QoS
}

/** A topic to publish to. */
export function topicName(text: string): string {
  return flagParser(parseTopicName)(text)
}

export function topicFilter(text: string): string {
  flagParser(parseFilter)(text)
  return text
}

/** Gathers the values of a flag that may be given many times. */
export function repeatedly<T>(parse: (text: string) => T): (text: string, before?: readonly T[]) => readonly T[] {
  return (text, before = []) => [...before, parse(text)]
}

/** For a condition whose repetition would silently replace the first one. */
export function onlyOnce(text: string, before: string | undefined): string {
  if (before !== undefined) throw new InvalidArgumentError('It can be given only once.')
  return text
}

export const repeated = repeatedly(String)

/** Converts a parser that throws to a parser of a flag. */
export function flagParser<T>(parse: (text: string) => T): (text: string) => T {
  return (text) => {
    try {
      return parse(text)
    } catch (error) {
      throw new InvalidArgumentError(`${(error as Error).message}.`)
    }
  }
}

/** Runs `parse`, and converts its error to a usage error. @param prefix of the message */
export function checkUsage<T>(prefix: string, parse: () => T): T {
  try {
    return parse()
  } catch (error) {
    throw usageError(prefix + (error as Error).message)
  }
}

/** Parses -V of the commands that do not support MQTT 3.1. */
export function protocolVersion(text: string): 4 | 5 {
  if (text === '5' || text === 'mqttv5') return 5
  if (text === '4' || text === '311' || text === 'mqttv311') return 4
  throw new InvalidArgumentError('It must be mqttv311 or mqttv5.')
}

export const dataHelp = 'data directory of the node (default: GODWIT_DATA, the configured directory, or ./godwit-data)'

export const applyHelp = 'data directory of the broker to apply the change to (default: the configured directory)'

/** @param flag the value of --data */
export function dataDirectory(flag: string | undefined, env: Io['env']): string {
  return flag ?? dataOfEnvironment(env) ?? './godwit-data'
}

/** The data directory for a command without `--data` and without a configuration file. */
export function dataOfEnvironment(env: Io['env']): string | undefined {
  return env['GODWIT_DATA'] || readDataPath(env['GODWIT_RUNTIME_DIRECTORY']) || env['GODWIT_DEFAULT_DATA'] || undefined
}

/** Flags that mean the same in each command that has them. */
export interface CommonFlags {
  readonly config?: string | undefined
  readonly data?: string
  readonly node?: string
  readonly tenant?: string
  readonly json?: true
  readonly yes?: true
  readonly dryRun?: true
}

/** A command that only has subcommands. */
export function commandGroup(name: string, description: string): Command {
  return new Command(name).description(description).helpCommand(false)
}
