// @run slow
import { test } from 'vitest'
import { replay } from './campaign.ts'
import { brokerSetups } from './broker-setups.ts'
import { corpusFolder, foundFolder, scriptsIn } from './seed-scripts.ts'

// Runs the scripts that once revealed a bug, and the corpus, without mutation.

for (const folder of [foundFolder, corpusFolder])
  for (const [name, script] of scriptsIn(folder))
    for (const kind of brokerSetups) test(`${folder}/${name}, ${kind.name}`, () => replay(script, kind))
