import { expect, test } from 'vitest'
import { internalSessionText } from '../../src/cluster/internal-names.ts'

for (const [clientId, text] of [
  ['sensor', undefined],
  ['', undefined],
  ['\0node', '(cluster: this node)'],
  ['\0out/b/1795247404894', '(cluster: queue to node b)'],
  ['\0in/berlin-2/1795247404894', '(cluster: received from node berlin-2)'],
  ['\0serial/b/', '(cluster: last message of node b)'],
  ['\0table/c/59', '(cluster: table of node c)'],
  ['\0arriving/a/b', '(cluster: arriving session a/b)'],
  ['\0seen/a/b', '(cluster: messages received by a/b)'],
  ['\0given/a/b', '(cluster: export of session a/b)'],
] as const)
  test(`${JSON.stringify(clientId)} is ${text ?? "a client's"}`, () => expect(internalSessionText(clientId)).toBe(text))
