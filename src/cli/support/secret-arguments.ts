import { existsSync } from 'node:fs'
import { hidden, isPath, isSecretName, mayBeSecret, minSecretLength, shownUrl } from '../../node/config/secrets.ts'
import type { Io } from './io.ts'

/** Removes the secrets of the command line and of variables from an error message, whatever has quoted them. */
export function withoutSecrets(message: string, args: readonly string[], env: Io['env']): string {
  const given = [
    ...args.map((arg, at) => /^(--[\w-]+)=(.*)/s.exec(arg)?.slice(1) ?? [args[at - 1] ?? '', arg]),
    ...Object.entries(env).filter(([name]) => name.startsWith('GODWIT_')),
  ]
  let text = message.replace(/(unknown option '(?:--[\w-]+=|-\w))[^]+'/, (found, start: string) =>
    // `-Psecret` and a long option with one dash look the same.
    /'-[a-z][a-z-]+'$/.test(found) ? `${start}${hidden}': a long option begins with two dashes` : `${start}${hidden}'`,
  )
  // Commander lists all arguments, and an extra one is often a password.
  text = text.replace(/(too many arguments.*? but got \d+): [^]*\./, '$1.')
  for (const [name = '', value = ''] of given) {
    if (value.length < minSecretLength || !isSecret(name, value)) continue
    const shown = /^\w+:\/\/.*[@?]/s.test(value) ? shownUrl(value) : hidden
    for (const form of [value, JSON.stringify(value).slice(1, -1)]) text = text.replaceAll(form, () => shown)
  }
  return text
}

function isSecret(name: string, value: string): boolean {
  if (value.startsWith('--') || existsSync(value)) return false
  return mayBeSecret(value) || (/^(--|GODWIT_)/.test(name) && isSecretName(name) && !isPath(value))
}
