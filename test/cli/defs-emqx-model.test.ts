import { expect, test } from 'vitest'
import { Topic, type TopicFilter } from '../../src/base/message/topic.ts'
import { importAcl } from '../../src/cli/commands/defs/emqx/acl.ts'
import { permissionsSchema } from '../../src/node/config/permissions.ts'
import { ConfigError } from '../../src/node/config/problem.ts'
import { Permissions } from '../../src/clients/access/rules/permissions.ts'
import { Act, compileRules, type Rule } from '../../src/clients/access/rules/rules.ts'
import { type AclRequest, matchesLevels, randomAcl, randomClient, randomTopic } from '../support/emqx-acl.ts'
import { SeededRandom } from '../support/random.ts'
import { caseCount, givenSeed } from '../support/size.ts'
import { fuzzEmqxAcl } from '../system/fuzz/emqx-acl.ts'

const seed = givenSeed ?? 1
const files = caseCount(600, 10_000)

/** The documented reason why godwit denies a request that the file allows. */
function whyNarrower({ client, action, topic, retain }: AclRequest, acl: Acl, warnings: string): string | undefined {
  const request = { client, action, topic, retain, qos: 0 }
  if (topic.startsWith('$')) return 'a wildcard does not allow $ topics'
  if (/[/+]/.test(client.clientId + client.user) && /%[cu]|\$\{/.test(acl.text)) return 'a name with / or +'
  if (topic.endsWith('#') && /\+(\/#)?"/.test(acl.text)) return '+ does not allow the filter #'
  if (warnings.includes('which grants no access')) return 'a rule was left out with a warning'
  if (/[+#]/.test(topic) && warnings.includes('all wildcard subscr')) return 'a denial ends in +, with a warning'
  if (retain && !acl.allows({ ...request, retain: false })) return 'only retained messages are allowed'
  return undefined
}

type Acl = ReturnType<typeof randomAcl>

test(`${files} imported files from seed ${seed} allow nothing that first-match order denies`, () => {
  const random = new SeededRandom(seed)
  const counts = new Map<string, number>()
  const count = (what: string): void => void counts.set(what, (counts.get(what) ?? 0) + 1)
  for (let file = 0; file < files; file++) {
    const acl = randomAcl(random, random.once(4))
    let imported
    try {
      imported = importAcl('acl.conf', acl.text)
    } catch (error) {
      if (!(error instanceof ConfigError) || !error.message.includes('cannot import this deny rule')) throw error
      count('rejected files')
      continue
    }
    const permissions = new Permissions([compileRules(permissionsSchema.parse(imported.permissions) as Rule[])])
    for (let round = 0; round < 100; round++) {
      const client = randomClient(random)
      const rights = permissions
        .for({ user: client.user ?? '', groups: [] }, client.clientId)
        .from(`${client.address}:1`)
      const action = random.pick(['publish', 'subscribe'] as const)
      const topic = randomTopic(random, action === 'subscribe' ? ['+'] : [])
      const request = { client, action, topic, qos: random.below(3), retain: action === 'publish' && random.once(2) }
      const fail = (what: string): never => expect.fail(`${what}: ${JSON.stringify(request)}\n${acl.text}`)
      const isAllowed =
        action === 'publish'
          ? rights.may(Act.publish | (request.retain ? Act.retain : 0), new Topic(topic, Buffer.from(topic)))
          : rights.mayFilter(topic as TopicFilter, random.once(4))
      const isInFile = acl.allows(request) && acl.allows(request, true)
      count('requests')
      if (isInFile) count('allowed by the file')
      if (isInFile && !isAllowed)
        count(`narrower: ${whyNarrower(request, acl, imported.warnings.join()) ?? fail('narrower')}`)
      if (!isAllowed) continue
      if (!isInFile) fail('wider')
      for (let tries = 0; action === 'subscribe' && tries < 10; tries++) {
        const message = randomTopic(random)
        if (!matchesLevels(message, topic) || message.startsWith('$')) continue
        count('messages')
        if (rights.receives(new Topic(message, Buffer.from(message)))) continue
        const direct = { ...request, topic: message }
        if (!acl.allows(direct)) count('withheld: the file denies a subscription to the topic')
        else count(`withheld: ${whyNarrower(direct, acl, imported.warnings.join()) ?? fail(`withheld ${message}`)}`)
      }
    }
  }
  expect(counts.get('allowed by the file')).toBeGreaterThan(files * 20)
  expect(counts.get('requests')! - counts.get('allowed by the file')!).toBeGreaterThan(files * 20)
})

test('damaged files give valid rules or an error with a line', () => {
  const { outcomes, fault } = fuzzEmqxAcl(files * 3, seed)
  expect(fault).toBeUndefined()
  expect(outcomes.size).toBeGreaterThan(20)
})
