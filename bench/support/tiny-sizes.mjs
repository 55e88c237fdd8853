// The tiny size of each script in `bench`. Sizes without an option are in the scripts (size.mjs).
import { spawnSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { tmpdir } from 'node:os'

const program = (name) => ({ name, isThere: () => spawnSync('sh', ['-c', `command -v ${name}`]).status === 0 })
const file = (name, path) => ({ name, isThere: () => existsSync(path) })
const compiler = [program('cc')]
const mqload = [...compiler, file('libssl-dev', '/usr/include/openssl/ssl.h')]
const postgres = [file('postgresql', '/usr/lib/postgresql')]
const confluentKafka = file('python3-confluent-kafka', '/usr/lib/python3/dist-packages/confluent_kafka')
const blockDevice = {
  name: 'a temporary folder on a block device',
  isThere() {
    const { stdout } = spawnSync('findmnt', ['-no', 'MAJ:MIN', '--target', tmpdir()], { encoding: 'utf8' })
    return existsSync(`/sys/dev/block/${stdout?.trim()}/stat`)
  },
}
const oneQueue = '--brokers godwit --rounds 1 --seconds 1 --warm-up 1 --queues 2'

/** `runs`: the arguments of each run. `node`: a flag for Node. `needs`: what the machine must have. */
export const tinySizes = {
  abuse: { runs: ['--only 5'] },
  access: { runs: ['', '--brokers'] },
  admin: { runs: ['--sessions 200 --rounds 1'] },
  amqp: { runs: [oneQueue], needs: compiler },
  'amqp-backlog': { runs: ['--payload 1000 --megabytes 1'] },
  'amqp-burst': { runs: ['--queues 2 --messages 100'] },
  'amqp-delayed': { runs: ['--messages 1000 --seconds 3'] },
  availability: {
    runs: ['--brokers godwit --runs 1 --megabytes 2 --only crash,partition,rate --baseline dist/main.js'],
    needs: [...postgres, ...mqload, confluentKafka],
  },
  cluster: { runs: ['--quick'] },
  codec: { runs: [''] },
  commands: { runs: ['--connected 20 --updated 20 --sleeping 200'] },
  compare: { runs: ['dist/main.js --rounds 1'] },
  connects: { runs: ['--rounds 1 --clients 200 --other dist/main.js'], needs: mqload },
  cycles: { runs: ['--cycles 400 --rounds 2'] },
  devices: { runs: ['--devices 200 --rounds 1'], node: '--expose-gc' },
  gateways: { runs: ['--devices 200 --seconds 1'] },
  'disk-writes': { runs: [`--seconds 1 ${tmpdir()}`], needs: [blockDevice] },
  embedded: { runs: ['--rounds 1 --messages 2000'], needs: mqload },
  explorer: { runs: ['--topics 1000'], node: '--expose-gc' },
  fairness: { runs: ['--rounds 1'] },
  fleet: { runs: ['--rounds 1 --contenders godwit --only pairs,connect-tls'], needs: mqload },
  'idle-memory': { runs: ['--clients 30', '--clients 30 --tls 1.3 --client-certificate --other dist/main.js'] },
  instructions: { runs: ['.'], needs: [program('valgrind')] },
  kafka: {
    runs: ['1', 'volume', 'transactions 1', 'against dist/main.js 1'],
    needs: [program('kcat'), confluentKafka],
  },
  'large-fleet': {
    runs: ['--devices 200 --idle-seconds 1', '--devices 200 --idle-seconds 0 --kill --rounds 1 --other dist/main.js'],
  },
  metrics: { runs: ['--rounds 1 --connections 10'] },
  outputs: {
    runs: [
      '--only backlog,bad-rows,bridge,postgres,sparkplug,webhook --messages 200',
      '--only large-payload --messages 1',
    ],
    needs: postgres,
  },
  reload: { runs: ['--lines 200 --rounds 1'] },
  replica: { runs: ['--rounds 1 --sessions 200 --clients 20'], needs: [...postgres, ...mqload] },
  run: {
    runs: ['--quick --contenders godwit,relay --only qos1-10-10,durable-10-10,work-queue,subscriptions'],
  },
  'scale-out': { runs: ['--nodes 1,2 --devices 200 --before dist/main.js'], needs: [program('ss')] },
  search: { runs: ['--messages 1000'] },
  startup: { runs: ['--sessions 20 --subscriptions 40 --queued 40 --retained 40 --rounds 1'] },
  stomp: { runs: [oneQueue], needs: compiler },
  'stored-users': { runs: ['--users 2000'] },
  storm: { runs: ['--clients 20 --users each --hash generated --seconds 60'] },
  sweep: { runs: ['--rounds 1 --only base,acl,tenant,output,cluster'], needs: [...mqload, program('mosquitto')] },
  tenants: { runs: ['--rounds 1 --connections 20'] },
}
