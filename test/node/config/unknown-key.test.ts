import { expect, test } from 'vitest'
import { parseFile } from '../../../src/node/config/file.ts'
import type { Problem } from '../../../src/node/config/problem.ts'

const anonymous = "; Mosquitto's allow_anonymous corresponds to listeners[].allowAnonymous and trustUserNames"

test.each([
  ['allow_anonymous: true', anonymous],
  ['auth: { users: u, allowAnonymous: true }', anonymous],
  ['limits: { max_queued_messages: 5 }', "; Mosquitto's max_queued_messages corresponds to limits.queueMessages"],
  ['pid_file: p', "; Mosquitto's pid_file has no equivalent: godwit stays in the foreground and writes no such file"],
  ['include_dir: d', '; include_dir works only in a mosquitto.conf'],
  [
    'bridges: { b: { url: "mqtt://b", out: a, try_private: true } }',
    "; Mosquitto's try_private corresponds to bridgeFlag",
  ],
  ['try_private: true', ''],
  ['queues: { q: { max_queued_messages: 5 } }', ''],
  ['log: file', ', did you mean "logTo"?'],
  ['outputs: { o: { from: a, to: topic, topic: topic, where: x } }', ', did you mean "when"?'],
])('the hint for the unknown key in %s', (text, hint) => {
  const problems: Problem[] = []
  parseFile('godwit.yaml', text, problems)
  expect(problems.map(({ message }) => message)).toContain(`unknown key${hint}`)
})
