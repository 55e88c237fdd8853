import { expect, test } from 'vitest'
import { AdminProblem } from '../../src/admin/http/problem.ts'
import { LetterReplay } from '../../src/admin/stored/dead-letter-admin.ts'
import type { FullLetter } from '../../src/admin/api/resend.ts'

const full = new AdminProblem(503, 'disk-full', 'the disk is full')
const silent = new AdminProblem(504, 'no-answer', 'node b did not respond')

test.each([
  ['was not sent', [full, full]],
  ['may have been sent', [silent, full]],
  ['may have been sent', [full, silent]],
])('a replay that fails says "%s" (%#)', async (text, errors) => {
  const replay = new LetterReplay(() => Promise.reject(errors.shift()!), undefined)
  for (const client of ['x', 'y']) await replay.send({ id: 0, client } as FullLetter)
  expect(replay.result).toMatchObject({ messages: 0, remaining: 2 })
  expect(replay.result.problem).toContain(text)
})
