// @run first
import { readFileSync, writeFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import { expect, test } from 'vitest'
import { canMount } from '../../../support/mounts.ts'
import { Program, temporary } from '../../../support/program.ts'
import { bySize } from '../../../support/size.ts'
import { packagingPath } from '../../platforms/node.ts'
import { deploy, output, tool } from './kit.ts'
import { notified, notifyListener } from './notify.ts'

// The package is installed in an overlay of this system, whose changes are kept in memory. It has its own processes and network.
// Its Node.js is removed, and deb-systemd-invoke only records its arguments.
const overlay = `set -e
mount -t tmpfs tmpfs "$1"
cd "$1"
mkdir upper work root
mount -t overlay -o lowerdir=/,upperdir=upper,workdir=work overlay root
cd root
mount --rbind /dev dev
mount -t proc proc proc
mount -t tmpfs -o mode=755 tmpfs run
mount --bind "$2" mnt
mkdir -p run/systemd/system
rm -f usr/bin/node usr/local/bin/node
printf '#!/bin/sh\\necho "$@" >>/run/invoked\\n' >usr/bin/deb-systemd-invoke
ip link set lo up
exec chroot . sh -c 'echo ready; exec sleep 600'`

const unit = readFileSync(join(deploy, 'systemd/godwit.service'), 'utf8')
const setting = (name: string): string[] => [...unit.matchAll(new RegExp(`^${name}=(.*)`, 'gm'))].map(([, v]) => v!)
const asService = `setpriv --reuid=${setting('User')[0]} --regid=godwit --init-groups --no-new-privs --bounding-set=-all`

/** The system calls of groups such as `@system-service`. */
function callsOf(names: readonly string[], groups: string): string[] {
  return names.flatMap((name) => {
    if (!name.startsWith('@')) return [name]
    const lines = groups.split('\n\n').find((group) => group.startsWith(`${name}\n`))!
    return callsOf(lines.match(/(?<=^ +)[@\w-]+$/gm)!, groups)
  })
}

test('the package installs, runs within the limits of its unit, upgrades and is purged', async (context) => {
  // The package is installed into an overlay, so that the machine stays unchanged. CI runs as root.
  context.skip(!canMount, 'mount namespaces need root')
  tool('systemd-analyze', context)
  const [scratch, shared] = [temporary(), temporary()]
  const env = { PATH: packagingPath(), ...bySize({ DPKG_DEB_COMPRESSOR_TYPE: 'none' }, {}) }
  const built = await output(new Program('bash', [join(deploy, 'debian/build.sh'), shared], { env }))
  const install = `dpkg --force-unsafe-io --no-triggers -i /mnt/${basename(built.trim())}`

  const namespaces = ['--mount', '--net', '--pid', '--kill-child']
  const system = new Program('unshare', [...namespaces, 'sh', '-c', overlay, 'sh', scratch, shared])
  await Promise.race([system.out.until('ready'), output(system)])
  const pid = readFileSync(`/proc/${system.pid}/task/${system.pid}/children`, 'utf8').trim()
  const inside = (command: readonly string[]): Program =>
    new Program(
      'nsenter',
      ['-t', pid, '-m', '-n', '-p', '-r', '-w', 'env', '-i', 'PATH=/usr/sbin:/usr/bin:/sbin:/bin', ...command],
      { group: true },
    )
  const sh = async (script: string): Promise<string> => (await output(inside(['sh', '-ec', script]))).trim()
  const enabled = '/etc/systemd/system/multi-user.target.wants/godwit.service'
  const [config, users, data] = ['/etc/godwit/godwit.yaml', '/etc/godwit/users.yaml', '/var/lib/godwit']

  await sh(`${install}; test -L ${enabled}; dpkg --verify godwit; godwit config check ${config}`)
  expect(await sh(`stat -c '%U:%G %a' ${config} ${users} ${data}`)).toBe(
    'root:godwit 640\nroot:godwit 640\ngodwit:godwit 700',
  )
  expect(await sh('systemd-analyze verify godwit.service 2>&1')).toBe('')
  await sh('systemd-analyze security --offline=true --threshold=20 godwit.service')

  // systemd itself does not run. The broker gets the user, privileges and read-only files of the unit, and its system calls are traced.
  const listener = inside(notifyListener('/run/notify'))
  await listener.out.until('listening')
  writeFileSync(
    join(shared, 'service.sh'),
    `mount --bind ${data} ${data}; mount -o remount,bind,ro /; umask ${setting('UMask')[0]}
    exec strace -f -qq -o /run/trace -e verbose=none -E NOTIFY_SOCKET=/run/notify -E GODWIT_THREADS=1 \\
      ${asService} sh -c 'echo "pid $$"; exec ${setting('ExecStart')[0]}'`,
  )
  const broker = inside(['unshare', '--mount', 'sh', '-e', '/mnt/service.sh'])
  await notified(listener, 'READY=1', broker)
  const mainPid = /pid (\d+)/.exec(await broker.out.until('\n'))![1]!
  const reload = `MAINPID=${mainPid}; ${setting('ExecReload')
    .map((line) => `${asService} ${line}`)
    .join('; ')}`
  const guide = readFileSync(join(deploy, '../docs/guides/deployment.md'), 'utf8')
  await sh(`echo a-long-password | ${/^sudo (godwit users add .*)/m.exec(guide)![1]}; ${reload}`)
  await broker.err.until('the configuration was reloaded')
  const login = '-u ann -P a-long-password -t lamp'
  await sh(`mosquitto_pub ${login} -q 1 -r -m on; godwit status --data ${data}`)
  await sh(`cp ${config} /run/valid; echo 'misspelt: 1' >>${config}`)
  expect(await inside(['sh', '-ec', reload]).code).toBe(3)
  await sh(`cat /run/valid >${config}; kill ${mainPid}`)
  await output(broker)
  await listener.out.until('STOPPING=1')
  expect(broker.err.text).not.toMatch(/"level":"(warn|error)"/)

  const trace = await sh(`sed -n '/execve(".usr.bin.godwit"/,$p' /run/trace`)
  const used = (pattern: RegExp): string[] => [...new Set(trace.match(pattern))]
  const allowed = callsOf(setting('SystemCallFilter')[0]!.split(' '), await sh('systemd-analyze syscall-filter'))
  const calls = used(/(?<=^\d+ +)\w+(?=\()/gm)
  expect(calls).toEqual(expect.arrayContaining(['accept4', 'fdatasync']))
  expect(calls.filter((name) => !allowed.includes(name))).toEqual([])
  expect(setting('RestrictAddressFamilies')[0]!.split(' ')).toEqual(expect.arrayContaining(used(/(?<=socket\()\w+/g)))

  // dpkg runs the steps of an upgrade also for the same version.
  const kept = `cat ${config} ${users} ${data}/admin-token`
  const before = await sh(`echo '# edited' >>${config}; rm ${enabled}; ${kept}`)
  expect(await sh(`${install} >&2; test ! -L ${enabled}; ${kept}`)).toBe(before)
  const upgraded = inside(['sh', '-c', `exec ${asService} ${setting('ExecStart')[0]}`])
  await upgraded.out.until(' -m hi\n')
  expect(await sh(`mosquitto_sub ${login} -C 1`)).toBe('on')
  await upgraded.kill()

  expect(await sh(`dpkg --no-triggers -r godwit >&2; test ! -e /usr/lib/godwit; ${kept}`)).toBe(before)
  expect(await sh('cat /run/invoked')).toBe('restart godwit.service\nrestart godwit.service\nstop godwit.service')
  await sh('touch /etc/godwit/broker.key; dpkg --no-triggers -P godwit; id godwit')
  expect(await sh(`test ! -e ${data}; ls /etc/godwit`)).toBe('broker.key')
})
