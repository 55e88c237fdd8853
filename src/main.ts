#!/usr/bin/env node
// This file has no static imports, because they would load before the first handler exists.
// SIGHUP would end the process while its modules load. The configuration is read after that, so it needs no reload.
if (process.argv[2] === 'start') process.on('SIGHUP', () => {})

const { nodeVersionFault } = await import('./cli/node-version.ts')
const isTuningValid = ['', 'auto', 'off'].includes(process.env['GODWIT_TUNING'] ?? '')
const fault = isTuningValid ? nodeVersionFault(process.versions.node) : 'GODWIT_TUNING must be auto or off'
if (fault !== undefined) {
  process.stderr.write(`error: ${fault}\n`)
  process.exit(1)
}

// As process 1 of a container, the process ignores signals without a handler. These handlers end it until the command has its own.
if (process.pid === 1)
  for (const [signal, code] of Object.entries({ SIGINT: 130, SIGTERM: 143 }))
    process.on(signal, () => {
      if (process.listenerCount(signal) === 1) process.exit(code)
    })

// After a change of a flag, V8 rejects the compiled code that Node.js has of its own modules. Scripts run these commands often.
if (!['pub', 'rr', 'status', 'check', 'metrics', 'version', '--version'].includes(process.argv[2] ?? '')) {
  const { tuneV8 } = await import('./base/platform/process/tuning.ts')
  // Keeps V8's young generation small, which would otherwise add 10 to 15% to the peak memory with a few thousand clients. Must be set
  // first, because V8 does not shrink it under load; a start lets it grow temporarily while it reads its state.
  const keepYoungGenerationSmall = (): void => tuneV8('--semi-space-growth-factor=1')
  keepYoungGenerationSmall()
  // V8 resets this flag when it creates the heap of a thread.
  process.on('worker', (worker) => worker.once('online', keepYoungGenerationSmall))
  // The clock is read for each packet, and the global is a getter that looks up its module each time.
  Object.defineProperty(globalThis, 'performance', { value: performance, writable: true, configurable: true })
}
if (process.argv[2] === 'start') {
  const { keepHeapHeadroom, useCompilers } = await import('./base/platform/process/process.ts')
  keepHeapHeadroom()
  // Until the modules of the broker are loaded.
  useCompilers(false)
}
// The memory of these commands grows with the stored data, and they often run in the container of the broker.
if (['backup', 'defs', 'replica', 'retained'].includes(process.argv[2] ?? ''))
  (await import('./base/platform/process/process.ts')).preferForOomKill()
const { processIo } = await import('./cli/process.ts')
const { run } = await import('./cli/program.ts')

const { Exit } = await import('./cli/support/io.ts')
// Loaded before the broker runs, because an update may remove the file.
const systemCalls = process.argv[2] === 'start' ? await import('./base/platform/net/epoll/system-calls.ts') : undefined
process.exitCode = await run(process.argv.slice(2), processIo())
// An interrupted command may have requests in progress, which would keep the process running. The empty write flushes stdout.
if (process.exitCode === Exit.interrupted) process.stdout.write('', () => process.exit())
if (process.exitCode === Exit.failure) await systemCalls?.skipNativeDestructors()
// Neither a blocked stderr nor a connection of the module in `hooks` or `--aedes` may keep the process running.
if (process.argv[2] === 'start' || ['config check', 'store import'].includes(process.argv.slice(2, 4).join(' ')))
  setTimeout(() => process.exit(), 3000).unref()
