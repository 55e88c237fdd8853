import { CliError, Exit, interruptible, usageError, type Io } from './io.ts'
import { escapeControls } from './text.ts'

/**
 * Asks for confirmation, unless `--yes` was given.
 * @param text the question, whose control characters are escaped
 * @throws CliError when the answer is no, or without a terminal
 */
export async function confirm(io: Io, text: string, yes = false): Promise<void> {
  if (yes) return
  const question = escapeControls(text)
  const { stdin, stderr } = io
  if (!canAsk(io)) throw usageError(`${question} There is no terminal to prompt on: confirm with --yes`)
  stderr.write(`${question} [y/N] `)
  const answer = await interruptible(io, line(stdin))
  if (!/^y(es)?$/i.test(answer.trim())) throw new CliError(Exit.refused, 'cancelled, nothing was changed')
}

/** As `confirm`, for a change that scripts may make without `--yes`. @throws CliError when the answer is no */
export function confirmOnTerminal(io: Io, question: string, yes = false): Promise<void> {
  return confirm(io, question, yes || !canAsk(io))
}

/** Whether somebody can see a question and answer it. */
export function canAsk({ stdin, stderr }: Io): boolean {
  return stdin.isTTY === true && stderr.isTTY === true
}

function line(stdin: Io['stdin']): Promise<string> {
  return new Promise((resolve) => {
    let text = ''
    const end = (): void => {
      stdin.off('data', take).off('end', end).pause()
      resolve(text)
    }
    const take = (chunk: Buffer | string): void => {
      text += String(chunk)
      if (text.includes('\n') || text.length > 100) end()
    }
    stdin.on('data', take).once('end', end)
  })
}
