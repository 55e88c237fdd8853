import { expect, test } from 'vitest'
import { listOf } from '../../fleet/devices/kit.ts'
import { accept } from '../commands/kit.ts'
import { Deployment } from './deployment.ts'

test.each(['kill', 'power'] as const)(
  'a command stays open if the start that restores the replica ends early, by %s',
  (how) => {
    const site = new Deployment(['a']).begin()
    const device = site.devices[0]!
    device.drop()
    site.run(1000)
    const { broker } = site.machine('a')
    const listed = listOf(broker).filter(({ id }) => id === device.id)
    accept(broker, listed, 'off', { topic: 't/set' })
    broker.commands.whenConfirmed(() => device.commands.push('off'))
    site.until(() => device.commands.length > 0)

    site.destroy('a')
    const machine = site.machine('a')
    const restores = () =>
      machine.log.filter(({ message }) => message.startsWith('the data directory was restored')).length
    site.restart('a')
    site.until(() => restores() === 1)
    site.crash('a', how)
    site.boot('a')
    expect(restores(), 'the second start finds the mark of the restore').toBe(2)
    site.deliver()
  },
)
