import type { IClientOptions } from 'mqtt'
import { expect, test } from 'vitest'
import { connectFrame } from '../../src/cli/commands/bench/frames.ts'
import { CheckScope } from '../../src/cli/commands/conformance/scope.ts'
import { loginSettings } from '../../src/cli/support/client/login.ts'
import { negotiatingSettings } from '../../src/cli/support/client/settings.ts'
import { declaresTool, toolClientId, toolProperty } from '../../src/mqtt/tool-declaration.ts'

const flags = { keepalive: 60, tls: true }
const kind = { name: 'check', properties: ['connect'] } as const
const login = (more = {}) => loginSettings('mqtt://127.0.0.1', { tls: true, ...more }, { env: {} } as never)

function declarationOf({ clientId = '', properties }: Pick<IClientOptions, 'clientId' | 'properties'>) {
  return properties?.userProperties?.[toolProperty] ?? (declaresTool(clientId) ? 'by id' : undefined)
}

test.each([
  [{}, 'check'],
  [{ protocolVersion: 5 }, 'check'],
  [{ property: ['connect', 'user-property', 'a', 'b'] }, 'check'],
  [{ protocolVersion: 4 }, 'by id'],
  [{ protocolVersion: 3 }, 'by id'],
  [{ id: 'godwit-1' }, undefined],
  [{ id: '', protocolVersion: 4 }, undefined],
  [{ idPrefix: 'pump-' }, undefined],
])('a client with the flags %j declares %j', async (given, declaration) => {
  const { options } = await negotiatingSettings({ ...flags, ...given } as never, {}, kind)
  expect(declarationOf(options)).toBe(declaration)
  expect(options.clientId!.length).toBeLessThanOrEqual(23)
  expect(options.properties?.userProperties?.['a']).toEqual('property' in given ? ['b'] : undefined)
})

test('the clients of a simulation declare nothing', async () => {
  expect(declarationOf((await login({ protocolVersion: 5 })).options)).toBeUndefined()
})

test('the clients of bench and conformance declare themselves', async () => {
  const hasProperty = (id: string) => connectFrame(id, { version: 5 }, 60, false).includes(toolProperty)
  expect([hasProperty(toolClientId('bench', 'p0')), hasProperty('mine-p0')]).toEqual([true, false])
  const settings = await login()
  const of = (version: 4 | 5) =>
    new CheckScope(settings, version, { prefix: 'c', timeout: 1 } as never, version === 4).connectPacket({
      properties: {},
    })
  expect([declarationOf(of(4)), declarationOf(of(5))]).toEqual(['by id', 'conformance'])
})
