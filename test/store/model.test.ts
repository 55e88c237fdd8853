import { expect, test } from 'vitest'
import { StoreSimulation } from './model.ts'

test('the model forgets the time of a kill when a power cut loses the connection that the kill has ended', () => {
  let lost = 0
  for (let seed = 0; seed < 20; seed++) {
    const simulation = new StoreSimulation(seed, {})
    simulation.begin()
    const session = [...simulation.state.sessions.values()][0]!
    while (session.online) simulation.touch(session)
    simulation.run(100)
    simulation.subscribe(session)
    simulation.run(100)
    while (!session.online) simulation.touch(session)
    const { store, time } = simulation
    for (const { written } = store; store.written === written;) time.step()
    // A start that removes padding also syncs the file. With a changed byte, the zeros are an incomplete write.
    const { disk } = simulation
    const name = `log/${disk.list('log').at(-1)}`
    disk.damage(name, disk.contentOf(name)!.length - 1)
    simulation.crash('kill')
    const { epoch } = simulation.recovered.sessions[0]!
    simulation.crash('crash')
    if (simulation.recovered.sessions[0]!.epoch < epoch) lost++
  }
  expect(lost).toBeGreaterThan(0)
})
