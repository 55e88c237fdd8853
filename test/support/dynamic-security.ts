import { pbkdf2Sync } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect } from 'vitest'
import { parse, stringify } from 'yaml'
import { godwit } from '../cli/godwit.ts'
import { nodeOf } from '../node/kit.ts'
import type { AuthFiles } from './auth.ts'

/** A client in the form of Mosquitto 2.0, with the password "pw". */
export function pluginClient(username: string, more: object = {}): object {
  const salt = Buffer.alloc(12, username)
  const password = pbkdf2Sync('pw', salt, 101, 64, 'sha512').toString('base64')
  return { username, password, salt: salt.toString('base64'), iterations: 101, ...more }
}

/** Writes the plugin's file, and a mosquitto.conf that uses it. @returns the path of that */
export function pluginConf(files: AuthFiles, json: object, lines: string, plugin = 'mosquitto_dynamic_security.so') {
  const file = files.write('dynamic-security.json', JSON.stringify(json))
  return files.write('mosquitto.conf', `${lines}\nplugin ${plugin}\nplugin_opt_config_file ${file}\n`)
}

/** The steps of the migration page. Starts a node with the result, on free ports. */
export async function migrated(files: AuthFiles, conf: string) {
  const config = join(files.folder, 'migrated.yaml')
  const converted = await godwit(['config', 'convert', conf, '-o', config])
  if (converted.code !== 0) throw new Error(converted.err)
  const importFile = () =>
    godwit(['defs', 'import', join(files.folder, 'dynamic-security.json'), '-c', config, '--yes'])
  const imported = await importFile()
  if (imported.code !== 0) throw new Error(imported.err)
  const textOf = (): string => {
    const { listeners, user: _, ...rest } = parse(readFileSync(config, 'utf8')) as { listeners: object[]; user: string }
    return stringify({ ...rest, listeners: listeners.map((one) => ({ ...one, url: 'tcp://127.0.0.1:0' })) })
  }
  const running = await nodeOf(files, textOf())
  const importAgain = async () => {
    // The broker locks the users file while it replaces the weak hashes of users who have logged in.
    await expect.poll(importFile).toMatchObject({ code: 0 })
    await running.reload(textOf())
  }
  return { ...running, config, importAgain, differences: imported.err.match(/^warning: .*/gm) ?? [] }
}
