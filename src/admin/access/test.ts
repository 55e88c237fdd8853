import type { z } from 'zod'
import { inSlices, type Steps, visitInSteps } from '../../base/util/steps.ts'
import { answerFor, answerOf, answerRecord } from '../../broker/publish/admission/rule-test.ts'
import { logInRefusal } from '../../clients/access/identity.ts'
import { parseAddress } from '../../clients/access/rules/conditions.ts'
import { ClientPermissions } from '../../clients/access/rules/permissions.ts'
import { tenantFault } from '../../clients/limits/tenants.ts'
import { clientIdOf } from '../../sessions/client-key.ts'
import type { Session } from '../../sessions/session.ts'
import type { ruleQuestion, ruleVerdict } from '../api/access.ts'
import { api, type ApiCall } from '../api/index.ts'
import { malformed, parseField } from '../http/problem.ts'
import type { AccessInUse } from '../routes/access.ts'
import type { AdminServices } from '../services.ts'
import { unlessRefused } from './refused-log-in.ts'
import { userIn } from './user-in.ts'

type Query = z.output<typeof ruleQuestion>

export type RuleTestServices = Pick<AdminServices, 'destinations' | 'sessions' | 'clock'>

const externalMethods = ['jwt', 'http', 'sql']

/**
 * Answers `godwit acl test`. Rules from a token, an HTTP service, a database or a listener are known only for a client that has
 * authenticated, so such a client of the user is looked for on all nodes.
 * @param node the name of this one
 */
export async function testRules(
  access: AccessInUse,
  services: RuleTestServices,
  node: string,
  { query, call }: { readonly query: Query; readonly call: ApiCall },
): Promise<z.input<typeof ruleVerdict>> {
  const { policies, users, tenants, reservations, rewrite, methods, hasListenerAuth } = access
  const { user, action, client, retain, will, groups: added = '' } = query
  if (action === 'sub' && (retain || will)) throw malformed('action: retain and will require pub')
  const known = userIn(access, user)
  const untested = known || user === '' ? [] : externalMethods.filter((method) => methods.includes(method))
  const question = { ...query, reservations, rewrite, destinations: services.destinations.configured }
  const address = parseAddress(query.address ?? '')
  if (added === '' && (untested.length > 0 || hasListenerAuth)) {
    const session = await inSlices(sessionOf(services, query), services.clock)
    if (session) {
      const own = session.rights as ClientPermissions | undefined
      const rights = address ? own?.at(address) : own
      const clientId = clientIdOf(session.clientId)
      const subject = rights?.basis.subject ?? { user, groups: [], clientId }
      const answer = parseField('topic', () => answerFor(rights, { ...question, hasTenant: !!session.tenant }, subject))
      return {
        ...answerRecord(query, subject, answer),
        session: clientId,
      }
    }
    const other = await nodeOfClient(call, query)
    if (other !== undefined && other !== node) return call(api.access.test, { ...query, node: other })
  }
  const ownGroups = known || user === '' ? known?.groups : access.certificateGroups
  const groups = [...(ownGroups ?? []), ...added.split('\n').filter(Boolean)]
  const subject = { user, groups, clientId: client, address }
  const answer = parseField('topic', () =>
    answerOf(policies, subject, {
      ...question,
      hasTenant: known?.tenant !== undefined,
      untested: [...untested.map((method) => `auth.${method}`), ...(hasListenerAuth ? ['listeners.auth'] : [])],
    }),
  )
  const fault = logInRefusal(users?.get(user) ?? {}, client || undefined) ?? tenantFault(tenants, known?.tenant)
  const unknownUser = !known && user !== ''
  return { ...answerRecord(query, subject, unlessRefused(answer, fault)), ...(unknownUser && { unknownUser }) }
}

/** A session whose permissions are those of its last authentication. A connected one is preferred. */
function* sessionOf({ sessions }: RuleTestServices, { user, client }: Query): Steps<Session | undefined> {
  let found: Session | undefined
  yield* visitInSteps(sessions.values(), sessions.size, (session) => {
    if (found?.connection || (session.username ?? '') !== user) return
    if (client !== '' && clientIdOf(session.clientId) !== client) return
    const { connection, rights } = session
    if (connection ? !connection.listener.isProgram : rights instanceof ClientPermissions && rights.hasExternalRules)
      found = session
  })
  return found
}

async function nodeOfClient(call: ApiCall, { user, client }: Query): Promise<string | undefined> {
  if (user === '' && client === '') return undefined
  const filter = { user: user || undefined, client: client || undefined }
  return (await call(api.sessions.list, { ...filter, state: 'online', limit: 1 })).items[0]?.node
}
