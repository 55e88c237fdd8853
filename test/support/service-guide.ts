import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { connectAsync, type IClientOptions, type MqttClient } from 'mqtt'
import { expect, onTestFinished } from 'vitest'
import { pages } from './markdown.ts'
import { OperatorGuide } from './operator-guide.ts'
import { run } from './program.ts'

/** A machine of a guide that uses the Debian package. A folder replaces /etc/godwit, and a process replaces the service. */
export class ServiceGuide extends OperatorGuide {
  readonly #page: string
  readonly #edit: (text: string) => string

  /** @param edit replaces the addresses of the page with those of the test */
  constructor(page: string, edit: (text: string) => string) {
    super()
    this.#page = page
    this.#edit = (text) =>
      edit(text)
        .replaceAll('sudo systemctl restart godwit', 'godwit start')
        .replace(/^sudo | -g godwit|\/etc\/godwit\//gm, '')
        .replaceAll('/var/lib/godwit', 'data')
    // The package creates this file.
    this.save('users.yaml', 'users:\n')
  }

  /** Follows the text between a heading and the next one. */
  followSection(heading: string): Promise<void> {
    return this.follow(this.#page, (text) =>
      this.#edit(text.split('\n## ').find((section) => section.startsWith(`${heading}\n`)) ?? ''),
    )
  }

  /** The first code block in this language. */
  example(language: string): string {
    const examples = pages().find(({ name }) => name === this.#page)?.examples ?? []
    const example = examples.find((one) => one.language === language)
    if (example === undefined) throw new Error(`${this.#page} has no block of ${language}`)
    return this.#edit(example.text)
  }

  save(name: string, text: string): void {
    writeFileSync(join(this.folder, name), text, { mode: 0o600 })
  }

  /** Connects with the password that the guide has saved for the user. `received` has the topic and payload of each message. */
  async logIn(
    url: string,
    username: string,
    options: IClientOptions = {},
  ): Promise<MqttClient & { received: string[] }> {
    const password = readFileSync(join(this.folder, `${username}.password`), 'utf8').trim()
    const client = await connectAsync(url, { username, password, reconnectPeriod: 0, ...options }, false)
    onTestFinished(() => void client.end(true))
    const received: string[] = []
    client.on('error', () => {}).on('message', (topic, payload) => received.push(`${topic} ${payload.toString()}`))
    return Object.assign(client, { received })
  }
}

/** Runs statements with psql, and returns what it prints. */
export async function psql(url: string, input: string): Promise<string> {
  const { code, out, err } = await run('psql', ['--no-psqlrc', '--set', 'ON_ERROR_STOP=1', url], { input })
  expect(code, err).toBe(0)
  return out
}
