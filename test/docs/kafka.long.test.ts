// @run full
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { pages } from '../support/markdown.ts'
import { OperatorGuide } from '../support/operator-guide.ts'
import { root } from '../support/program.ts'

const page = 'docs/guides/kafka.md'
/** `scripts/install-confluent.sh` installs it. */
const client = join(root, '.peers/confluent/node_modules')

function quoted(text: string): string {
  return `'${text.replaceAll("'", "'\\''")}'`
}

test.skipIf(!existsSync(client))(
  'the producer and the consumer group of the Kafka guide log in and work as printed',
  { tags: ['full'] },
  async () => {
    const examples = pages().flatMap(({ name, examples }) => (name === page ? examples : []))
    const guide = new OperatorGuide()
    await guide.type(`ln -s ${quoted(client)} .`)
    for (const { text } of examples) {
      const file = /^\/\/ (\w+\.mjs)\n/.exec(text)?.[1]
      if (file !== undefined) await guide.type(`printf %s ${quoted(text)} > ${file}`)
    }
    await guide.follow(page, (text) => text.replace('node consume.mjs', '$& > printed'))
    const shown = examples.find(({ language }) => language === 'text')?.text.trim() ?? ''
    expect(shown).not.toBe('')
    await guide.type(`printf '%s\\n' ${quoted(shown)} > shown`)
    await guide.type('diff shown printed')
  },
)
