import { batchLength } from '../../../admin/api/access-changes.ts'
import { pagesOf } from '../../../admin/api/index.ts'

export async function allOf<Item>(
  read: (page: { limit: number; cursor: string | undefined }) => Promise<{ items: readonly Item[]; next?: string }>,
): Promise<Item[]> {
  const all: Item[] = []
  for await (const page of pagesOf((cursor?: string) => read({ limit: batchLength, cursor }))) all.push(...page.items)
  return all
}
