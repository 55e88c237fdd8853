// The tiny size of each script in `bench`. Sizes without an option are in the scripts (size.mjs).
import { spawnSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { tmpdir } from 'node:os'

const program = (name) => ({ name, isThere: () => spawnSync('sh', ['-c', `command -v ${name}`]).status === 0 })
const file = (name, path) => ({ name, isThere: () => existsSync(path) })
const mqload = [program('cc'), file('libssl-dev', '/usr/include/openssl/ssl.h')]
const postgres = [file('postgresql', '/usr/lib/postgresql')]
const confluentKafka = file('python3-confluent-kafka', '/usr/lib/python3/dist-packages/confluent_kafka')
const blockDevice = {
  name: 'a temporary folder on a block device',
  isThere() {
    const { stdout } = spawnSync('findmnt', ['-no', 'MAJ:MIN', '--target', tmpdir()], { encoding: 'utf8' })
    return existsSync(`/sys/dev/block/${stdout?.trim()}/stat`)
  },
}

/** `runs`: the arguments of each run. `needs`: what the machine must have. */
export const tinySizes = {
  abuse: { runs: ['--only 5'] },
  availability: {
    runs: ['--brokers godwit --runs 1 --megabytes 2 --only crash,partition,rate --baseline dist/main.js'],
    needs: [...postgres, ...mqload, confluentKafka],
  },
  codec: { runs: [''] },
  compare: { runs: ['dist/main.js --rounds 1'] },
  connects: { runs: ['--rounds 1 --clients 200 --other dist/main.js'], needs: mqload },
  desired: { runs: ['--devices 300 --awake 300 --rounds 1'] },
  'disk-writes': { runs: [`--seconds 1 ${tmpdir()}`], needs: [blockDevice] },
  embedded: { runs: ['--rounds 1 --messages 2000'], needs: mqload },
  fleet: { runs: ['--rounds 1 --contenders godwit --only pairs,connect-tls'], needs: mqload },
  'idle-memory': { runs: ['--clients 30', '--clients 30 --tls 1.3 --client-certificate --other dist/main.js'] },
  instructions: { runs: ['.'], needs: [program('valgrind')] },
  interfaces: {
    runs: ['--scale 0.01', '--scale 0.01 --only rewrite --rounds 2 --other dist/main.js'],
    needs: [...postgres, ...mqload, program('mosquitto'), program('kcat')],
  },
  'large-fleet': {
    runs: ['--devices 200 --idle-seconds 1', '--devices 200 --idle-seconds 0 --kill --rounds 1 --other dist/main.js'],
  },
  replica: { runs: ['--rounds 1 --sessions 200 --clients 20'], needs: [...postgres, ...mqload] },
  run: {
    runs: ['--quick --contenders godwit,relay --only qos1-10-10,durable-10-10,work-queue,subscriptions'],
  },
  'scale-out': { runs: ['--nodes 1,2 --devices 200 --before dist/main.js'], needs: [program('ss')] },
  sweep: { runs: ['--rounds 1 --only base,acl,tenant,output,cluster'], needs: [...mqload, program('mosquitto')] },
}
