import { homedir } from 'node:os'

/**
 * Replaces a leading `~` with the home directory, as a shell does.
 * @param literal the result for a path that does not begin with `~`
 */
export function expandHome(path: string, literal = path): string {
  return /^~($|[/\\])/.test(path) ? homedir() + path.slice(1) : literal
}
