import { copyFileSync, existsSync, mkdirSync, mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, expect, test } from 'vitest'
import { format } from '../../../src/base/platform/files/store-format.ts'
import { makeCertificates } from '../../support/certificates.ts'
import { temporary } from '../../support/program.ts'
import { packagingPath } from './node.ts'
import { cache, outputOf, requirePrograms, setupTimeoutMs } from './support.ts'
import { Machine } from './systemd-machine.ts'

/** 0.4.0, which writes store format 8. */
const previousRelease = '850faa32'
const config = '/etc/godwit/godwit.yaml'
const users = '/etc/godwit/users.yaml'
const data = '/var/lib/godwit'
const ann = '-u ann -P password-of-ann'
const bob = '-u bob -P password-of-bob'
const options = { timeout: setupTimeoutMs }

const packages = mkdtempSync(join(tmpdir(), 'godwit-packages-'))
afterAll(() => rmSync(packages, { recursive: true }))
let built: Promise<string> | undefined

test('the service runs with the hardening of its unit, and reloads without dropping a client', options, async () => {
  const machine = await startWith(await currentPackage())
  expect(await machine.sh('systemctl is-enabled godwit; systemctl is-active godwit')).toBe('enabled\nactive')
  await expectHardening(machine)
  await expectEpoll(machine)
  await expectDependencies(machine)

  // The command has hashed the password outside the service. The broker hashes it again for each log-in.
  expect(await machine.sh(`cat ${users}`)).toContain('$argon2id$')
  const refused = await machine.spawn('mosquitto_pub -u ann -P wrong -t lamp -m on').ended()
  expect(refused.err).toContain('Connection Refused')
  const subscriber = machine.spawn(`exec stdbuf -oL mosquitto_sub ${ann} -d -v -q 1 -t lamp`)
  await subscriber.out.until('received SUBACK')
  await machine.sh(`mosquitto_pub ${ann} -q 1 -t lamp -m first`)
  await subscriber.out.until('lamp first')

  // `users add` tells the broker at once, so it changes a copy of the file, which only the reload reads.
  const pid = await property(machine, 'MainPID')
  await machine.sh(`cp ${users} /root/users.yaml
    echo password-of-bob | godwit users add bob --file /root/users.yaml
    cat /root/users.yaml >${users}
    sed -i 's|devices/%u/#|lamp|' ${config}`)
  expect(await machine.spawn(`mosquitto_pub ${bob} -q 1 -t lamp -m early`).code).not.toBe(0)
  await machine.sh('systemctl reload godwit')
  await expect.poll(() => journal(machine)).toContain('the configuration was reloaded')
  await machine.sh(`mosquitto_pub ${bob} -q 1 -t lamp -m second`)
  await subscriber.out.until('lamp second')

  await machine.sh(`echo 'misspelt: 1' >>${config}`)
  expect(await machine.spawn('systemctl reload godwit').code).toBe(1)
  await expect.poll(() => journal(machine)).toContain('misspelt')
  await machine.sh(`mosquitto_pub ${bob} -q 1 -t lamp -m third`)
  await subscriber.out.until('lamp third')
  expect(subscriber.out.text.match(/received CONNACK/g)).toHaveLength(1)
  expect(await property(machine, 'MainPID')).toBe(pid)
})

test('TLS on a low port and I/O threads work with the settings that the unit names', options, async () => {
  const machine = await startWith(await currentPackage())
  const { cert, key } = await makeCertificates()
  writeFileSync(join(machine.root, 'etc/godwit/broker.pem'), cert)
  writeFileSync(join(machine.root, 'etc/godwit/broker.key'), key)
  await machine.sh(`cd /etc/godwit
    chgrp godwit broker.key
    chmod 640 broker.key
    sed -i '/^listeners:/a\\  - { url: "tls://127.0.0.1:443", tls: { cert: broker.pem, key: broker.key } }' ${config}
    echo 'threads: 2' >>${config}`)
  expect(await machine.spawn('systemctl restart godwit').code).toBe(1)
  await machine.sh(`mkdir /etc/systemd/system/godwit.service.d
    printf '%s\\n' '[Service]' CapabilityBoundingSet=CAP_NET_BIND_SERVICE AmbientCapabilities=CAP_NET_BIND_SERVICE \\
      >/etc/systemd/system/godwit.service.d/override.conf
    systemctl daemon-reload
    systemctl restart godwit`)

  const tls = `${ann} -h 127.0.0.1 -p 443 --cafile /etc/godwit/broker.pem -t lamp`
  expect(await machine.sh(`mosquitto_pub ${tls} -q 1 -r -m on; mosquitto_sub ${tls} -C 1 -W 60`)).toBe('on')
  await expectEpoll(machine)
  expect(await machine.sh(`godwit status --json --config ${config}`)).toMatch(/"threads": ?2/)
})

test('data survives a restart, a crash, a reboot and a removal, and a purge deletes it', options, async () => {
  const machine = await startWith(await currentPackage())
  await storeMessages(machine, 'restart')
  await machine.sh('systemctl restart godwit')
  await expectMessages(machine, 'restart')
  expect(await journal(machine)).toContain('"msg":"stopped"')
  expect(await journal(machine)).not.toMatch(/"level":"(warn|error)"|Failed with result/)

  await storeMessages(machine, 'crash')
  await machine.sh(`kill -KILL ${await property(machine, 'MainPID')}`)
  await expect.poll(() => property(machine, 'NRestarts')).toBe('1')
  await expect.poll(() => property(machine, 'ActiveState')).toBe('active')
  await expectMessages(machine, 'crash')

  await storeMessages(machine, 'reboot')
  await machine.reboot()
  await expectMessages(machine, 'reboot')

  await storeMessages(machine, 'removal')
  const edited = await machine.sh(`echo '# edited' >>${config}; cat ${config} ${users}`)
  await machine.sh('apt-get remove --yes godwit; test ! -e /usr/lib/godwit')
  expect(await machine.spawn('pgrep --uid godwit').ended()).toMatchObject({ code: 1, out: '' })
  expect(await property(machine, 'LoadState')).toBe('not-found')
  await install(machine, await currentPackage())
  expect(await machine.sh(`cat ${config} ${users}`)).toBe(edited)
  await expectMessages(machine, 'removal')

  await machine.sh('touch /etc/godwit/broker.key; apt-get purge --yes godwit')
  expect(await machine.spawn('pgrep --uid godwit').ended()).toMatchObject({ code: 1, out: '' })
  expect(await remainingFiles(machine)).toEqual(['/etc/godwit', '/etc/godwit/broker.key'])
})

test('an upgrade from 0.4.0 asks nothing, and keeps the data and the edited configuration', options, async () => {
  const machine = await startWith(await previousPackage())
  const storeFile = async (): Promise<unknown> => JSON.parse(await machine.sh(`cat ${data}/store.json`))
  await machine.sh(`sed -i '/^listeners:/a\\  - url: tcp://127.0.0.1:1884' ${config}; systemctl restart godwit`)
  await storeMessages(machine, 'upgrade')
  const edited = await machine.sh(`cat ${config} ${users}`)
  expect(await storeFile()).toMatchObject({ format: 8 })

  await install(machine, await currentPackage())
  expect(await machine.sh('systemctl is-enabled godwit; systemctl is-active godwit')).toBe('enabled\nactive')
  expect(await storeFile()).toMatchObject({ format })
  expect(await machine.sh(`cat ${config} ${users}`)).toBe(edited)
  await expectMessages(machine, 'upgrade')
  await machine.sh(`mosquitto_pub ${ann} -p 1884 -q 1 -t lamp -m on`)
  await expectHardening(machine)
  await expectEpoll(machine)
  expect(await journal(machine)).not.toMatch(/"level":"error"|Failed with result/)

  // 0.4.0 has registered godwit.yaml as a conffile, which dpkg still remembers.
  await machine.sh('apt-get remove --yes godwit')
  expect(await machine.sh(`cat ${config} ${users}`)).toBe(edited)
  await machine.sh('apt-get purge --yes godwit')
  expect(await remainingFiles(machine)).toEqual([])
})

/** Builds the package of a checkout, and returns its path. */
async function buildPackage(script: string, folder: string, revision: string): Promise<string> {
  requirePrograms('dpkg-deb')
  const env = { PATH: packagingPath(), DEB_REVISION: revision, DPKG_DEB_COMPRESSOR_TYPE: 'none' }
  return (await outputOf('bash', [script, folder], { env })).trim()
}

/** The revision makes it newer than the previous package, also while package.json has the same version. */
function currentPackage(): Promise<string> {
  return (built ??= buildPackage('deploy/debian/build.sh', packages, '2'))
}

/** Builds the previous release once, with its own script and dependencies. */
async function previousPackage(): Promise<string> {
  const file = join(cache, `godwit-${previousRelease}-node-${process.versions.node}.deb`)
  if (existsSync(file)) return file
  const folder = temporary()
  await outputOf('git', ['archive', '--output', join(folder, 'release.tar'), previousRelease])
  await outputOf('tar', ['-xf', 'release.tar'], { cwd: folder })
  await outputOf('npm', ['ci', '--no-audit', '--no-fund'], { cwd: folder })
  mkdirSync(cache, { recursive: true })
  copyFileSync(await buildPackage(join(folder, 'deploy/debian/build.sh'), folder, '1'), `${file}.unfinished`)
  renameSync(`${file}.unfinished`, file)
  return file
}

/** Follows the first commands of docs/guides/deployment.md on a new machine. */
async function startWith(file: string): Promise<Machine> {
  const machine = await Machine.start()
  await install(machine, file)
  await machine.sh(`echo password-of-ann | godwit users add ann --group admins --config ${config}`)
  return machine
}

/** The input is empty, so a question of dpkg fails the installation. */
async function install(machine: Machine, file: string): Promise<void> {
  copyFileSync(file, join(machine.root, 'opt/package.deb'))
  await machine.sh('apt-get install --yes --option Dpkg::Options::=--force-unsafe-io /opt/package.deb')
}

function property(machine: Machine, name: string): Promise<string> {
  return machine.sh(`systemctl show --value --property ${name} godwit`)
}

function journal(machine: Machine): Promise<string> {
  return machine.sh('journalctl --sync; journalctl --unit godwit --output cat')
}

async function remainingFiles(machine: Machine): Promise<string[]> {
  const found = await machine.sh(
    "find /etc /run /usr /var -ignore_readdir_race -path '*godwit*' -not -path '/run/systemd/*'",
  )
  return found.split('\n').filter((path) => path !== '')
}

/** Leaves a retained message, and a message in the queue of an offline session. */
async function storeMessages(machine: Machine, payload: string): Promise<void> {
  await machine.sh(`mosquitto_sub ${ann} -c -i offline -q 1 -t queued -E
    mosquitto_pub ${ann} -q 1 -t queued -m ${payload}
    mosquitto_pub ${ann} -q 1 -t retained -r -m ${payload}`)
}

async function expectMessages(machine: Machine, payload: string): Promise<void> {
  // The client does not subscribe to `queued` again.
  const received = await machine.sh(`mosquitto_sub ${ann} -c -i offline -t unused -v -C 1 -W 60
    mosquitto_sub ${ann} -t retained -v -C 1 -W 60
    mosquitto_sub ${ann} -i offline -t unused -E`)
  expect(received).toBe(`queued ${payload}\nretained ${payload}`)
}

/** The machine has no network, so its libraries are installed in advance, and one that `Depends` omits would go unnoticed. */
async function expectDependencies(machine: Machine): Promise<void> {
  const declared = await machine.sh("dpkg-query --show --showformat='${Depends}' godwit")
  const owners = await machine.sh(`ldd /usr/lib/godwit/node | awk '/=>/ { print "*/" $1 }' | xargs dpkg-query --search`)
  const needed = new Set(owners.match(/^[^:\n]+/gm))
  expect(needed).toContain('libc6')
  expect(needed.difference(new Set(declared.split(', ').map((entry) => entry.split(' ')[0])))).toEqual(new Set())
}

/** A broker that cannot load the epoll engine uses the sockets of Node.js without an error. */
async function expectEpoll(machine: Machine): Promise<void> {
  const status = await machine.sh(`godwit status --json --config ${config}`)
  expect(new Set(status.match(/(?<="engine": ?")\w+/g))).toEqual(new Set(['epoll']))
}

/** Asks the kernel, because systemd silently leaves out the protections that a container does not permit. */
async function expectHardening(machine: Machine): Promise<void> {
  const pid = await property(machine, 'MainPID')
  const statusOf = async (process: string): Promise<Record<string, string>> => {
    const lines = (await machine.sh(`cat /proc/${process}/status`)).split('\n')
    return Object.fromEntries(lines.map((line) => line.split(':\t') as [string, string]))
  }
  const [broker, init] = [await statusOf(pid), await statusOf('1')]
  const none = '0000000000000000'
  expect(await machine.sh(`ps -o user=,group= ${pid}`)).toMatch(/^godwit +godwit$/)
  expect(broker).toMatchObject({ Umask: '0077', NoNewPrivs: '1', CapEff: none, CapBnd: none, Seccomp: '2' })
  // The container has filters of its own.
  expect(Number(broker.Seccomp_filters)).toBeGreaterThan(Number(init.Seccomp_filters))

  // Root runs these commands, so only the mounts of the service restrict them. systemd 252 leaves /run to its file modes.
  const asService = (script: string): Promise<string> =>
    machine.sh(`nsenter --target ${pid} --mount sh -ec '${script}'`)
  const writable = [data, '/var/log/godwit', '/run/godwit', '/tmp']
  const folders = ['/', '/etc/godwit', '/usr/lib/godwit', '/var/lib', '/home', '/sys/fs/cgroup', ...writable]
  const listWritable = `for folder in ${folders.join(' ')}; do if test -w $folder; then echo $folder; fi; done`
  expect((await machine.sh(listWritable)).split('\n')).toEqual(folders)
  expect((await asService(listWritable)).split('\n')).toEqual(writable)
  await machine.sh('touch /home/marker /tmp/marker /dev/marker')
  expect(await asService('find /home /tmp /dev -name marker')).toBe('')
  expect(await machine.sh(`grep ' /proc ' /proc/${pid}/mounts`)).toContain('hidepid=invisible')
}
