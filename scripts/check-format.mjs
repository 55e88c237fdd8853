// npm run ok:format: checks that all files have the format of Prettier. Prettier needs minutes for all the code, and Oxfmt, which
// follows its rules, needs seconds. They differ in a few constructs, so Prettier decides about each file that Oxfmt would change.
import { spawnSync } from 'node:child_process'
import { join } from 'node:path'

process.chdir(join(import.meta.dirname, '..'))

const code = '**/*.{ts,tsx,mjs}'

function checkWithPrettier(...patterns) {
  const options = [
    '--check',
    '--cache',
    '--cache-location',
    'node_modules/.cache/prettier/files.json',
    '--log-level',
    'warn',
  ]
  const args = ['node_modules/prettier/bin/prettier.cjs', ...options, ...patterns]
  if (spawnSync(process.execPath, args, { stdio: 'inherit' }).status !== 0) process.exitCode = 1
}

const { status, stdout } = spawnSync(
  process.execPath,
  ['node_modules/oxfmt/bin/oxfmt', '--config', '.prettierrc.json', '--list-different', code],
  { encoding: 'utf8', stdio: ['ignore', 'pipe', 'inherit'] },
)
const different = stdout.split('\n').filter((line) => line !== '')
// The exit code 1 with a list of files is the only one that means differences.
if (status === 1 && different.length > 0) checkWithPrettier(...different)
else if (status !== 0) process.exitCode = 1
checkWithPrettier('.', `!${code}`)
