import { isUtf8 } from 'node:buffer'
import { wholeInput } from '../../support/input.ts'
import { CliError, Exit, note, usageError, type Io, warn } from '../../support/io.ts'
import { readFile } from '../../support/read-file.ts'
import type { AddUserFlags, PasswordFlags } from '../users.ts'

/** Longest password in CONNECT, in bytes. */
const maxPasswordBytes = 65_535

/**
 * Gets a new password from a file, a terminal or stdin, but never from an argument, which other users can see.
 * @throws CliError when there is none, or when the two typed passwords are different
 */
export async function newPassword(flags: PasswordFlags, io: Io): Promise<string> {
  const password = await readPassword(flags, io)
  if (password === '') throw usageError('the password is empty')
  if (/[\r\n\0]/.test(password)) throw usageError('the password must be one line')
  if (Buffer.byteLength(password) > maxPasswordBytes)
    throw usageError(`a password can have at most ${maxPasswordBytes} bytes`)
  return password
}

/** Whether a new user gets a password. @throws CliError */
export function getsPassword({ certificate, generate, passwordFile, scram }: AddUserFlags): boolean {
  if (!certificate || (generate ?? passwordFile) !== undefined) return true
  if (scram) throw usageError('--scram needs a password: add --generate or --password-file')
  return false
}

/** For a user without a password. It is no error, because users may be prepared before the broker is. */
export function warnOfNoCertificates(io: Io): void {
  warn(io, 'auth.certificate is not set, and this user can authenticate only with a certificate')
}

/** On stdout, so that a script can take it. */
export function showGenerated(password: string | undefined, io: Io): void {
  if (password === undefined) return
  note(io, 'generated password (shown only once):')
  io.stdout.write(`${password}\n`)
}

/** A rotation cannot be replaced without locking out devices, so it must never begin with a password that nobody has seen. */
export function showBeforeRotation(password: string | undefined, io: Io): void {
  if (password === undefined) return
  showGenerated(password, io)
  note(io, 'if this command is interrupted, repeat it without --generate, and enter this password')
}

async function readPassword({ passwordFile }: PasswordFlags, io: Io): Promise<string> {
  if (passwordFile !== undefined) return oneLine(readFile(passwordFile))
  if (!io.stdin.isTTY) return oneLine(textOf(await wholeInput(io.stdin)))
  if (!io.stderr.isTTY)
    throw usageError(
      'cannot prompt for the password because stderr is not a terminal: use --password-file FILE or stdin',
    )
  const password = await askHidden(io, 'Password: ')
  if (password !== '' && (await askHidden(io, 'Repeat the password: ')) !== password)
    throw usageError('the passwords do not match')
  return password
}

function textOf(bytes: Buffer): string {
  if (!isUtf8(bytes)) throw usageError('the password is not valid UTF-8')
  return bytes.toString()
}

function oneLine(text: string): string {
  return text.replace(/\r?\n$/, '')
}

/** Asks for a line that the terminal does not show. */
async function askHidden(io: Io, question: string): Promise<string> {
  const { stdin, stderr } = io
  if (!stdin.setRawMode) throw usageError('this terminal cannot hide a password: use --password-file FILE or stdin')
  stderr.write(question)
  stdin.setRawMode(true)
  try {
    return await typedLine(stdin)
  } finally {
    stdin.setRawMode(false)
    stderr.write('\n')
  }
}

// Raw mode turns off the terminal's line editing, so these keys are handled here.
const enter = new Set(['\r', '\n', '\u0004'])
const backspace = new Set(['\u007f', '\b'])
const clear = '\u0015'
const interrupt = '\u0003'

function typedLine(stdin: Io['stdin']): Promise<string> {
  const decoder = new TextDecoder()
  return new Promise((resolve, reject) => {
    let typed: string[] = []
    const stop = (): void => void stdin.off('data', take).off('end', end).pause()
    const end = (): void => {
      stop()
      resolve(typed.join(''))
    }
    const take = (chunk: Buffer | string): void => {
      const keys = [...(typeof chunk === 'string' ? chunk : decoder.decode(chunk, { stream: true }))]
      for (const [at, key] of keys.entries()) {
        if (key === interrupt) {
          stop()
          return reject(new CliError(Exit.interrupted, ''))
        }
        if (enter.has(key)) {
          end()
          // Further input belongs to the next question, for example when both lines are pasted.
          const rest = keys.slice(at + 1).join('')
          if (rest !== '') stdin.unshift(Buffer.from(rest))
          return
        }
        if (backspace.has(key)) typed.pop()
        else if (key === clear) typed = []
        else if (key >= ' ') typed.push(key)
      }
    }
    stdin.on('data', take).once('end', end).resume()
  })
}
