// Gives odd and damaged acl.conf files to the importer. It must return valid rules, or an error with a line of the file.
import { ok } from 'node:assert'
import { importAcl } from '../../../src/cli/commands/defs/emqx/acl.ts'
import { permissionsSchema } from '../../../src/node/config/permissions.ts'
import { ConfigError } from '../../../src/node/config/problem.ts'
import { randomAcl } from '../../support/emqx-acl.ts'
import { SeededRandom } from '../../support/random.ts'

const pieces = [
  ...'{ } [ ] , . " \' % \\ << >> / + # $ ( * ${ %c \\x{110000} \\x{d800} \\0 \\^a \\d all eq re 7 “ é 😀'.split(' '),
  '\n',
  '\0',
  '\x1b',
  '\ud800',
  '""',
  '[]',
  '{}',
  '$share/g/',
  "{'and', [".repeat(40),
  '{deny, all}.',
]

export function fuzzEmqxAcl(frames: number, seed: number) {
  const random = new SeededRandom(seed)
  const outcomes = new Set<string>()
  let text = ''
  try {
    for (let count = 0; count < frames; count++) outcomes.add(check((text = damaged(random))))
    return { frames, outcomes, fault: undefined }
  } catch (error) {
    return { frames, outcomes, fault: `${JSON.stringify(text)}: ${(error as Error).stack}` }
  }
}

function damaged(random: SeededRandom): string {
  let { text } = randomAcl(random, true)
  do {
    // Damage inside a string passes the syntax check, and reaches the conversion.
    const anywhere = random.below(text.length + 1)
    const at = random.once(2) ? anywhere : text.indexOf('"', anywhere) + 1
    const from = random.below(text.length + 1)
    const piece = random.pick([random.pick(pieces), random.pick(pieces), '', text.slice(from, from + random.below(30))])
    text = text.slice(0, at) + piece + text.slice(at + random.pick([0, 0, 1, random.below(20)]))
  } while (random.once(3))
  return text
}

/** @returns the kind of result */
function check(text: string): string {
  try {
    const { permissions, warnings } = importAcl('acl.conf', text)
    permissionsSchema.parse(permissions)
    return warnings.length > 0 ? 'rules with warnings' : 'rules'
  } catch (error) {
    if (!(error instanceof ConfigError)) throw error
    const { line = 0, message } = error.problems[0]!
    ok(line >= 1 && line <= text.split('\n').length, `the file has no line ${line}`)
    ok(!/\p{Cc}/u.test(message), `a control character in ${JSON.stringify(message)}`)
    return message.replace(/".*"|\d+/g, '…')
  }
}
