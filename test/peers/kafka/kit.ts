import { succeeds } from '../kit.ts'

export interface KcatRecord {
  readonly partition: number
  readonly ts: number
  readonly key: string | null
  readonly payload: string | null
  /** Names and values in turn. */
  readonly headers?: readonly string[]
}

export const linesOf = (text: string): string[] => text.split('\n').slice(0, -1)

/** All records of a topic. */
export async function readTopic(brokers: string, topic: string, flags: readonly string[] = []): Promise<KcatRecord[]> {
  const text = await succeeds('kcat', ['-b', brokers, '-C', '-t', topic, '-e', '-J', '-X', 'check.crcs=true', ...flags])
  return linesOf(text).map((line) => JSON.parse(line) as KcatRecord)
}
