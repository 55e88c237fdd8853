import { z } from 'zod'
import { parseFilter } from '../../../../base/message/topic.ts'
import { attempt } from '../../../../base/util/attempt.ts'
import { ConfigError, type Problem } from '../../problem.ts'

// The file of Mosquitto's plugin Dynamic Security. The plugin skips what it cannot read, which may be a denial, so such entries are
// errors here. It reads keys in any letter case; the schema has them in lower case.

const name = z.string('must be a string').min(1, 'is empty')
const text = z.string('must be a string').optional()
const flag = (byDefault: boolean) => z.boolean('must be true or false').default(byDefault)
const priority = (byDefault: number) => z.int('must be a whole number').default(byDefault)
const map = <Shape extends z.ZodRawShape>(shape: Shape) => z.object(shape, 'must be a map')
const list = <Item extends z.ZodType>(item: Item) => z.array(item, 'must be a list').default([])

const aclTypes = [
  ...(['publishclientsend', 'publishclientreceive', 'subscribeliteral', 'subscribepattern'] as const),
  ...(['unsubscribeliteral', 'unsubscribepattern'] as const),
]

const acl = map({
  acltype: name.toLowerCase().pipe(z.enum(aclTypes, 'is not an ACL type')),
  // The group prefix keeps `parseFilter` from checking a topic that begins with $share as a shared subscription.
  topic: name.refine((topic) => attempt(() => parseFilter(`$share/checked/${topic}`)), 'is not a topic filter'),
  priority: priority(0),
  allow: flag(false),
})
const roles = list(map({ rolename: name, priority: priority(-1) }))

const schema = z.object({
  defaultaclaccess: map({
    publishclientsend: flag(false),
    publishclientreceive: flag(false),
    subscribe: flag(false),
    unsubscribe: flag(false),
  }).prefault({}),
  clients: list(
    map({
      username: name,
      clientid: text,
      disabled: flag(false),
      roles,
      encoded_password: text,
      password: text,
      salt: text,
      iterations: priority(0),
      groups: list(map({ groupname: name })),
    }),
  ),
  groups: list(map({ groupname: name, roles, clients: list(map({ username: name, priority: priority(-1) })) })),
  roles: list(
    map({ rolename: name, acls: list(acl), allowwildcardsubs: z.boolean('must be true or false').optional() }),
  ),
  anonymousgroup: text,
  changeindex: z.unknown().optional(),
})

export type DynamicSecurity = z.output<typeof schema> & {
  /** Mosquitto 2.1 has written it. There %c and %u are placeholders; in 2.0 they are plain text. */
  readonly hasPlaceholders: boolean
}
export type PluginRole = DynamicSecurity['roles'][number]
export type PluginClient = DynamicSecurity['clients'][number]

export function isDynamicSecurity(json: object): boolean {
  return !('schemaVersion' in json) && Object.keys(json).some((key) => /^(defaultACLAccess|clients|roles)$/i.test(key))
}

/** @param json valid JSON @throws ConfigError, whose messages contain no password hashes */
export function parseDynamicSecurity(source: string, json: string): DynamicSecurity {
  const { data, error } = schema.safeParse(JSON.parse(withLowerCaseKeys(source, json)))
  if (error) throw new ConfigError(error.issues.map(({ path, message }) => ({ source, key: path.join('.'), message })))
  const problems: Problem[] = [
    ...repeated(data.clients.map(({ username }) => username)).map((at) => `clients.${at}.username`),
    ...repeated(data.groups.map(({ groupname }) => groupname)).map((at) => `groups.${at}.groupname`),
    ...repeated(data.roles.map(({ rolename }) => rolename)).map((at) => `roles.${at}.rolename`),
  ].map((key) => ({ source, key, message: 'is listed twice' }))
  if (problems.length > 0) throw new ConfigError(problems)
  const hasPlaceholders =
    data.changeindex !== undefined ||
    data.roles.some(({ allowwildcardsubs }) => allowwildcardsubs !== undefined) ||
    data.clients.some(({ encoded_password }) => encoded_password !== undefined)
  return { ...data, hasPlaceholders }
}

/** Of a repeated key, the plugin reads the first value and `JSON.parse` the last. @throws ConfigError for one */
function withLowerCaseKeys(source: string, json: string): string {
  const open: Set<string>[] = []
  return json.replace(/("[^"\\]*(?:\\.[^"\\]*)*")(\s*:)?|[{}]/g, (token, quoted?: string, colon?: string, at = 0) => {
    if (token === '{') open.push(new Set())
    else if (token === '}') open.pop()
    if (colon === undefined) return token
    const key = (JSON.parse(quoted!) as string).toLowerCase()
    const line = (): number => json.slice(0, at as number).split('\n').length
    if (open.at(-1)!.has(key)) throw new ConfigError([{ source, line: line(), message: 'a key is listed twice' }])
    open.at(-1)!.add(key)
    return `${JSON.stringify(key)}:`
  })
}

/** The positions of names that an earlier entry has. */
function repeated(names: readonly string[]): number[] {
  const seen = new Set<string>()
  return names.flatMap((one, at) => (seen.size === seen.add(one).size ? at : []))
}
