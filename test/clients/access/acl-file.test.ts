import { describe, expect, test } from 'vitest'
import { readAclFile } from '../../../src/clients/access/rules/acl-file.ts'
import type { LineError } from '../../../src/clients/access/login/mosquitto-passwords.ts'
import { Permissions } from '../../../src/clients/access/rules/permissions.ts'
import { Act } from '../../../src/clients/access/rules/rules.ts'
import { parseFilter, Topic } from '../../../src/base/message/topic.ts'
import { aclCases, badAclFiles } from './acl-cases.ts'

function permissionsOf(text: string): Permissions {
  const problems: LineError[] = []
  const policy = readAclFile('acl', text, problems)
  expect(problems).toEqual([])
  return new Permissions([policy!])
}

for (const { name, text, asked } of aclCases)
  describe(name, () => {
    const permissions = permissionsOf(text)
    for (const [user, id, name, theirs, ours = theirs] of asked)
      test(`${user ?? 'anonymous'}, ${id}: ${name} ${ours || 'neither'}`, () => {
        const client = permissions.for(user === undefined ? undefined : { user }, id)
        const topic = new Topic(name, Buffer.from(name))
        const may = (action: number): boolean => client.may(action, topic)
        expect(`${may(Act.receive) ? 'R' : ''}${may(Act.publish) ? 'W' : ''}`).toBe(ours)
        // Write access includes retained messages and wills. All subscriptions are granted.
        expect([may(Act.retain), may(Act.will)]).toEqual([ours.includes('W'), ours.includes('W')])
        expect(client.mayFilter(parseFilter(name).filter, true)).toBe(true)
      })
  })

describe('reports each error with its line', () => {
  for (const [text, line] of badAclFiles)
    test(JSON.stringify(text), () => {
      const problems: LineError[] = []
      expect(readAclFile('acl', text, problems)).toBeUndefined()
      expect(problems.map((problem) => problem.line)).toEqual([line])
    })

  test('describes each rule in words', () => {
    const problems: LineError[] = []
    readAclFile('acl', 'topc a\ntopic raed a\nuser\ntopic\ntopic a/#/b', problems)
    expect(problems).toEqual([
      { line: 1, message: 'a line begins with topic, pattern or user, not with "topc"' },
      { line: 2, message: '"raed" is not one of read, write, readwrite and deny, which a topic with spaces needs' },
      { line: 3, message: 'the user name is missing' },
      { line: 4, message: 'the topic is missing' },
      { line: 5, message: '"#" must be the whole last level in "a/#/b"' },
    ])
  })
})
