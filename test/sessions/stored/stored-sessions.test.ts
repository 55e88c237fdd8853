import { expect, test } from 'vitest'
import { internalSessionText } from '../../../src/sessions/stored/stored-sessions.ts'

for (const [clientId, text] of [
  ['sensor', undefined],
  ['', undefined],
  ['\0delayed', '(delayed messages)'],
  ['\0out/b/1795247404894', '(cluster: queue to node b)'],
  ['\0arriving/a/b', '(cluster: arriving session a/b)'],
  ['\0moved/a/b', '(cluster: late messages for a/b)'],
  ['\0table/c/59', '(internal: table/c/59)'],
] as const)
  test(`${JSON.stringify(clientId)} is ${text ?? "a client's"}`, () => expect(internalSessionText(clientId)).toBe(text))
