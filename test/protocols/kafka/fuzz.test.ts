import { expect, test } from 'vitest'
import { txnOffsetCommit } from '../../../src/protocols/kafka/groups/transaction-offsets.ts'
import { produce } from '../../../src/protocols/kafka/tables/produce.ts'
import { addOffsetsToTxn, addPartitionsToTxn, endTxn } from '../../../src/protocols/kafka/transactions/apis.ts'
import { ErrorCode } from '../../../src/protocols/kafka/wire/errors.ts'
import { caseCount, givenSeed } from '../../support/size.ts'
import { fuzzKafka } from '../../system/fuzz/kafka.ts'

test(
  'odd and damaged requests cause no failure, and leave no memory and no open transaction',
  { tags: ['slow'] },
  () => {
    const { fault, outcomes } = fuzzKafka(caseCount(9000, 300_000), givenSeed ?? 1)
    expect(fault).toBeUndefined()
    const expected = [addPartitionsToTxn, produce, addOffsetsToTxn, txnOffsetCommit, endTxn].flatMap(({ key }) =>
      [ErrorCode.none, ErrorCode.invalidProducerEpoch].map((code) => `${key}:${code}`),
    )
    expect([...outcomes]).toEqual(expect.arrayContaining(['answered', 'closed', ...expected]))
  },
)
