import { isName, maxNameChars } from '../../clients/access/identity.ts'
import { readFaultText, type ReadFile } from './files.ts'
import type { Environment } from './overrides.ts'
import type { Problem } from './problem.ts'

/** A stored user that a start adds if the broker has never had it. */
export interface FirstUser {
  readonly name: string
  /** It may be removed once the user exists. */
  readonly password: string | undefined
}

export const firstUserVariables = {
  name: 'GODWIT_FIRST_USER',
  password: 'GODWIT_FIRST_PASSWORD',
  passwordFile: 'GODWIT_FIRST_PASSWORD_FILE',
} as const

/** The group of a first user. While the variables name one that is in it, the group has the scope admin. */
export const firstUserGroup = 'first-user'

/** Longest password in CONNECT. */
const maxPasswordBytes = 65_535

/** Adds mistakes to `problems`. No message shows a value, because the password may be in the wrong variable. */
export function firstUserOf(env: Environment, readFile: ReadFile, problems: Problem[]): FirstUser | undefined {
  const name = env[firstUserVariables.name]
  const password = passwordOf(env, readFile, problems)
  const source = firstUserVariables.name
  if (!name) {
    if (password !== undefined) problems.push({ source, message: 'is missing, but its password is set' })
    return undefined
  }
  if (!isName(name))
    problems.push({ source, message: `must be 1 to ${maxNameChars} characters without control characters` })
  return { name, password }
}

function passwordOf(env: Environment, readFile: ReadFile, problems: Problem[]): string | undefined {
  const inVariable = env[firstUserVariables.password]
  const file = env[firstUserVariables.passwordFile]
  if (!file) return inVariable ? passwordIn(inVariable, firstUserVariables.password, problems) : undefined
  const source = firstUserVariables.passwordFile
  if (inVariable) problems.push({ source, message: `cannot be combined with ${firstUserVariables.password}` })
  try {
    // Its mode is not checked, because Docker and Kubernetes mount a secret readable for all users of the container.
    return passwordIn(readFile(file), source, problems)
  } catch (error) {
    const why = readFaultText(error).replace(/, \w+ '.*/s, '')
    problems.push({ source, message: `cannot read the file: ${why}` })
    return undefined
  }
}

/** A variable can end with a line feed too, if Kubernetes has taken it from a Secret that was made of a file. */
function passwordIn(text: string, source: string, problems: Problem[]): string {
  const password = text.replace(/^\uFEFF/, '').replace(/(?<![\r\n])[\r\n]+$/, '')
  if (password === '') problems.push({ source, message: 'the password is empty' })
  else if (/[\r\n]/.test(password)) problems.push({ source, message: 'the password must be one line' })
  else if (Buffer.byteLength(password) > maxPasswordBytes)
    problems.push({ source, message: `the password must be at most ${maxPasswordBytes} bytes` })
  return password
}
