// Short commands. The CPU time is that of the command, not of the broker.
import assert from 'node:assert/strict'
import { endedChildrenNs } from '../../support/processes.mjs'
import { run } from '../kit/stage.mjs'
import { cpuAtMost } from '../kit/targets.mjs'
import { inLanes, sizeOf } from '../kit/work.mjs'

const target = cpuAtMost(2.5)

function measureRuns(stage, runOnce) {
  return stage.meter.sustained(endedChildrenNs, 1, (count) => inLanes(count, 1, runOnce))
}

const besideNode = {
  unit: 'run',
  baseline: {
    name: '`node -e 0`',
    async *measure(stage, sizes) {
      const folder = stage.folder()
      const figures = await measureRuns(stage, () => run(folder, process.execPath, '-e', '0'))
      yield* sizes.map(() => figures)
    },
  },
}

const pub = {
  ...besideNode,
  title: '`godwit pub`',
  sizes: () => [
    { name: '2 B', bytes: 2, target },
    { name: '64 KiB', bytes: 65_536, target },
  ],
  async *measure(stage, sizes) {
    const { port, folder } = await stage.godwit()
    const lamp = await stage.device(port, 'lamp')
    await lamp.subscribe('lamp/set', 0)
    for (const { bytes } of sizes)
      yield measureRuns(stage, async () => {
        await stage.cli(
          folder,
          'pub',
          '-h',
          '127.0.0.1',
          '-p',
          port,
          '-q',
          1,
          '-t',
          'lamp/set',
          '-m',
          'x'.repeat(bytes),
        )
        await lamp.expect(1)
      })
  },
}

const status = {
  ...besideNode,
  title: '`godwit status`',
  sizes: (scaled) => [sizeOf(scaled(10), 'clients', target), sizeOf(scaled(900), 'clients', target)],
  async *measure(stage, sizes) {
    const { port, folder } = await stage.godwit()
    let connected = 0
    for (const { count } of sizes) {
      await inLanes(count - connected, 200, () => stage.device(port, `meter-${connected++}`))
      yield measureRuns(stage, async () => {
        const output = await stage.cli(folder, 'status', '--data', 'data')
        const [titles, cells] = output.split('\n').map((line) => line.split('\t'))
        assert.equal(Number(cells[titles.indexOf('CLIENTS')]), count)
      })
    }
  },
}

export const cliRows = { pub, status }
