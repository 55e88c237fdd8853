import { escapeControls } from '../terminal.ts'
import { endpointUrl, type Endpoint } from './endpoint.ts'
import type { Printer } from './printer.ts'

/**
 * Shows the last message of each topic on a line of its own, in the order in which the topics appeared.
 * Topics for which the terminal has no line share its last one.
 */
export function watchPrinter(print: Printer, endpoint: Endpoint): Printer {
  const lines = new Map<string, number>()
  // Clears the screen.
  let header = `\x1b[2J\x1b[HBroker: ${escapeControls(endpointUrl(endpoint))}\n`
  return (message) => {
    const text = print(message)
      .toString()
      .replace(/\n$/, '')
      .replace(/[\r\n]/g, ' ')
    const line = lines.get(message.topic) ?? lines.size + 2
    lines.set(message.topic, line)
    // Erases the line, and turns wrapping off while it is written.
    const drawn = `${header}\x1b[${line};1H\x1b[2K\x1b[?7l${text}\x1b[?7h\x1b[${lines.size + 2};1H`
    header = ''
    return drawn
  }
}
