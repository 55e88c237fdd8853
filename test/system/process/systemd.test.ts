import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { canMount, readOnly } from '../../support/mounts.ts'
import { main, Program, temporary } from '../../support/program.ts'

const tcp = "listeners: [{ url: 'tcp://127.0.0.1:0' }]\n"

/** Starts a broker from a shell, which sets variables that depend on the process, as systemd does. */
function start(variables: string, config: string, prefix = ''): Program {
  const file = join(temporary(), 'godwit.yaml')
  writeFileSync(file, config)
  const script = `export ${variables}; exec ${prefix} "$@"`
  return new Program('sh', ['-c', script, 'sh', process.execPath, main, 'start', '-c', file], {
    env: { GODWIT_DATA: '' },
  })
}

const journalAt = (descriptor: number): string => `JOURNAL_STREAM=$(stat -L -c %d:%i /proc/$$/fd/${descriptor})`

test.for([
  ['the journal', journalAt(2), ['<6>', '<3>']],
  ['redirected', journalAt(1), ['', '']],
] as const)('if stderr is %s, its lines have these priorities', async ([, variables, [info, error]]) => {
  const broker = start(variables, `${tcp}durability: memory`)
  await broker.out.until('Try it')
  broker.signal('SIGTERM')
  expect((await broker.ended()).err).toMatch(new RegExp(`^${info}{"level":"info".*"stopped"}$`, 'm'))

  const { err } = await start(variables, 'wrong: key').ended()
  expect(err).toMatch(new RegExp(`^${error}/.*wrong.*\n${error}error: a problem in the configuration\n$`))
})

const asService = 'SYSTEMD_EXEC_PID=$$'
const inherited = 'SYSTEMD_EXEC_PID=1 INVOCATION_ID=1'
const inMemory = `${tcp}durability: memory\n`

test.skipIf(!canMount).for([
  ['data directory', `${tcp}data: DIRECTORY`],
  ['log', `${inMemory}logTo: [{ file: DIRECTORY/log }]`],
  ['audit log', `${inMemory}audit: { file: DIRECTORY/audit }`],
  ['token', `${inMemory}admin: { listen: '127.0.0.1:0', tokenFile: DIRECTORY/token }`],
  ['socket', "durability: memory\nlisteners: [{ url: 'unix://DIRECTORY/mqtt.sock' }]"],
] as const)('a read-only %s suggests ReadWritePaths to a service', async ([, config]) => {
  const directory = temporary()
  readOnly(directory)
  const { err } = await start(asService, config.replace('DIRECTORY', directory)).ended()
  expect(err).toContain(`add ReadWritePaths="${directory}" under [Service]`)
})

test.skipIf(!canMount).for([
  [asService, 'AmbientCapabilities=CAP_NET_BIND_SERVICE and CapabilityBoundingSet=CAP_NET_BIND_SERVICE'],
  [inherited, 'choose a higher port'],
] as const)('with %s, the error for a privileged port says %s', async ([variables, advice]) => {
  // In a new network namespace, the ports below 1024 are privileged whatever the machine's setting is.
  const restricted = 'unshare --net setpriv --bounding-set -net_bind_service --inh-caps -net_bind_service'
  const config =
    "durability: memory\nallowPublic: true\npermissions: allow-all\nlisteners: [{ url: 'tcp://0.0.0.0:883' }]"
  expect((await start(variables, config, restricted).ended()).err).toContain(advice)
})
