import type { Command } from '../command.ts'

/** Converts a topic template of 0.6.0, in which `%d` is plain text. */
export function withPlainDevice(template: string): string {
  return template.replace(/%[d%]/g, (found) => (found === '%d' ? '%%d' : found))
}

/** The commands that a command continues. Up to 0.8.0, they are stored only in the description of its selection. */
export function linksOf({ failedIn, remainingIn, selection }: Command): Pick<Command, 'failedIn' | 'remainingIn'> {
  return {
    failedIn: failedIn ?? /(?:^|, )failedIn=(\w{17})(?:,|$)/.exec(selection)?.[1],
    remainingIn: remainingIn ?? /(?:^|, )remainingIn=(\w{17})(?:,|$)/.exec(selection)?.[1],
  }
}
