import { expect, test } from 'vitest'
import { includesStop } from '../../../src/store/replica/history.ts'

const branch = (id: string, isClosed = false) => ({ id, folder: 'f', from: 0, isClosed })
const many = Array.from({ length: 1000 }, (_, at) => branch(String(at)))

test.for([
  ['is closed', true, [branch('own', true)], 'own', 10],
  ['is at the last commit', true, [branch('own')], 'own', 10],
  ['was claimed afterwards', true, [branch('own')], 'next', 12],
  ['a stand-in has written again', true, [branch('own'), branch('next')], 'next', 2],
  ['has had a thousand later starts', true, many, '999', 5000],
  ['lacks the last commit', false, [branch('own')], 'own', 9],
  ['is from before an earlier restore', false, [branch('own')], 'own', 500],
  ['is from before the start', false, [branch('earlier', true)], 'earlier', 500],
  ['has had a thousand earlier starts', false, many, '999', 5],
  ['has no history', false, undefined, 'other', 500],
] as const)('a copy that %s includes the stop: %s', ([, expected, history, holder, commit]) => {
  expect(includesStop({ history, holder, commit }, 'own', 10)).toBe(expected)
})
