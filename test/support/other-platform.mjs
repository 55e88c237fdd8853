// Preload that makes a process on Linux behave as on the platform in TEST_PLATFORM, as far as godwit depends on it.
// The rules for win32 are those of src/win/fs.c in libuv 1.46.
import fs from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import { Server } from 'node:net'
import { basename, resolve } from 'node:path'
import { isMainThread } from 'node:worker_threads'

const platform = process.env.TEST_PLATFORM
const real = { ...fs }
const fault = (code, syscall) => Object.assign(new Error(`${code}: ${syscall}`), { code, syscall })

// Threads load native modules for the true platform.
if (isMainThread) {
  Object.defineProperty(process, 'platform', { value: platform })
  const { listen } = Server.prototype
  Server.prototype.listen = function (options, ...rest) {
    if (options.path && (platform === 'win32' || options.path.length > 103)) throw fault('EACCES', 'listen')
    return listen.call(this, options, ...rest)
  }
  if (platform === 'win32') imitateWindows()
  syncBuiltinESMExports()
}

function imitateWindows() {
  for (const name of ['getuid', 'geteuid', 'getegid', 'getgroups']) delete process[name]
  const withoutSharing = 0x1000_0000
  // Each file is readable by all.
  process.umask(0)
  // A folder can be opened for writing, and only then be synced.
  const writableFolders = new Map()
  const opensFolder = (path, flags) => flags === 'r+' && real.statSync(path, { throwIfNoEntry: false })?.isDirectory()
  fs.open = (path, flags, ...rest) => {
    if (!opensFolder(path, flags)) return real.open(path, flags, ...rest)
    process.nextTick(rest.at(-1), null, fs.openSync(path, flags))
  }
  fs.openSync = (path, flags) => {
    if (path === String.raw`\\.\nul`) return real.openSync('/dev/null', flags)
    if (opensFolder(path, flags)) {
      const descriptor = real.openSync(path, 'r')
      writableFolders.set(descriptor, path)
      return descriptor
    }
    if (String(path).endsWith('.lock') && isOpen(path, parseInt(basename(path)))) throw fault('EBUSY', 'open')
    if (typeof flags !== 'number') return real.openSync(path, flags, 0o666)
    // A lock that others may open protects nothing.
    if (String(path).endsWith('.lock') && !(flags & withoutSharing)) throw fault('EINVAL', 'open')
    return real.openSync(path, flags & ~withoutSharing, 0o666)
  }
  const isFolder = (descriptor) => real.fstatSync(descriptor).isDirectory()
  const isRefused = (descriptor) => {
    if (!isFolder(descriptor)) return false
    const path = writableFolders.get(descriptor)
    if (!writableFolders.delete(descriptor) || basename(path) === 'network-drive') return true
    globalThis.syncedFolders?.push(path)
    return false
  }
  fs.fsync = (descriptor, done) =>
    isRefused(descriptor) ? done(fault('EPERM', 'fsync')) : real.fsync(descriptor, done)
  fs.fsyncSync = (descriptor) => {
    if (isRefused(descriptor)) throw fault('EPERM', 'fsync')
    real.fsyncSync(descriptor)
  }
  // The name of an open file stays in use after it is deleted.
  fs.unlinkSync = (path) => (isOpen(path, process.pid) ? undefined : real.unlinkSync(path))
  // A virus scanner has each file open at the first attempt.
  let renames = 0
  fs.renameSync = (from, to) => {
    if (renames++ % 2 === 0 || isOpen(to, process.pid)) throw fault('EPERM', 'rename')
    real.renameSync(from, to)
  }
}

function isOpen(path, pid) {
  const folder = `/proc/${pid}/fd`
  return (real.existsSync(folder) ? real.readdirSync(folder) : []).some((name) => {
    try {
      return real.readlinkSync(`${folder}/${name}`) === resolve(path)
    } catch {
      return false
    }
  })
}
