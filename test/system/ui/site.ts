import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type ApiCall, httpRequestOf } from '../../../src/admin/api/index.ts'
import { startGodwit, temporary } from '../../support/program.ts'
import { Dashboard } from './browser.ts'

interface SiteOptions {
  /** Further files beside the configuration, by name. */
  readonly files?: Record<string, string>
  readonly env?: Record<string, string>
}

/** Starts one broker with these further keys, and opens its dashboard. `call` is another administrator. */
export async function startSite(
  keys: { admin?: object; [key: string]: unknown },
  { files, env = {} }: SiteOptions = {},
) {
  const cwd = temporary()
  const data = join(cwd, 'data')
  const listeners = [{ url: 'tcp://127.0.0.1:0', allowAnonymous: true }]
  const configuration = JSON.stringify({ listeners, ...keys, admin: { listen: '127.0.0.1:0', ...keys.admin } })
  for (const [name, text] of Object.entries({ ...files, 'godwit.yaml': configuration }))
    writeFileSync(join(cwd, name), text, { mode: 0o600 })
  const { port, program } = await startGodwit(['--config', 'godwit.yaml', '--data', data], { cwd, env })
  const ui = await Dashboard.open(data)
  const admin = new URL(ui.link).origin
  const authorization = `Bearer ${readFileSync(join(data, 'admin-token'), 'utf8').trim()}`
  const call: ApiCall = async (route, input) => {
    const { target, body } = httpRequestOf(route, input)
    const headers = { authorization, 'content-type': 'application/json' }
    const answer = await fetch(admin + target, {
      method: route.method,
      headers,
      ...(body && { body: JSON.stringify(body) }),
    })
    if (!answer.ok) throw new Error(await answer.text())
    return answer.json() as never
  }
  return { ui, dialog: ui.page.getByRole('dialog'), url: `mqtt://127.0.0.1:${port}`, admin, call, data, program }
}
