import { expect, test } from 'vitest'
import { errorText, load } from './given.ts'

const [here, everywhere] = ['tcp://127.0.0.1:1883', 'tcp://0.0.0.0:1883']
const auth = 'auth: { users: users.yaml }'
const rules = "permissions: [{ effect: allow, who: everybody, actions: [subscribe, receive], topics: ['a/#'] }]"
const allowAll = 'permissions: allow-all'
const publicAdmin = "admin: { listen: '0.0.0.0:1' }"
const listening = (url: string, more = ''): string => `listeners: [{ url: '${url}'${more} }]`

/** The messages of a reload with `next` in a broker that was started with `before`. */
function reloaded(before: readonly string[], next: readonly string[], allowPublic?: boolean): string {
  const flags = { config: 'etc/godwit.yaml', allowPublic }
  const config = load({ flags, file: before.join('\n') })
  return errorText({ flags, file: next.join('\n'), running: { config, open: config.listeners } })
}

const open = 'without authentication'
const free = 'every client could do everything'

test.each<[what: string, before: string[], next: string[], said: string]>([
  ['empty', [listening(everywhere), auth, allowAll], [], `clients could connect to ${everywhere} ${open}`],
  ['commented out', [listening(everywhere), auth, allowAll], ['# auth: {}', '# listeners: []'], open],
  [
    'another listener, at loopback',
    [listening(everywhere), auth, allowAll],
    [listening(here)],
    `clients could connect to ${everywhere} ${open}`,
  ],
  ['empty, at loopback', [listening(here), auth], [], `clients could connect to ${here} ${open}`],
  ['without auth, at loopback', [listening(here), auth], [listening(here)], 'list it with allowAnonymous: true'],
  ['rules are gone', [listening(everywhere), auth, rules], [listening(everywhere), auth], free],
  ['rules are removed where no log-in was needed', [listening(everywhere), 'allowPublic: true', rules], [], free],
  [
    'without rules, and says so',
    [listening(everywhere), auth, rules],
    [listening(everywhere), auth, allowAll],
    'no error',
  ],
  ['without its stored rules', [listening(here), 'permissions: stored'], [listening(here)], `godwit.yaml: ${allowAll}`],
  [
    'without auth, and opens only the REST API',
    [listening(everywhere), auth, rules],
    [publicAdmin, 'allowPublic: true', rules],
    open,
  ],
  ['the same', [listening(everywhere), auth, rules], [listening(everywhere), auth, rules], 'no error'],
  ['nothing was protected', [listening(here), 'logLevel: warn'], [], 'no error'],
  ['meant', [listening(everywhere), auth, allowAll], ['allowPublic: true'], 'no error'],
  ['meant, at loopback', [listening(here), auth], [listening(here, ', allowAnonymous: true')], 'no error'],
  [
    'an anonymous loopback listener does not confirm other listeners',
    [listening(everywhere), auth, allowAll],
    [listening(here, ', allowAnonymous: true')],
    open,
  ],
])('reload of a file that is %s', (_, before, next, said) => {
  expect(reloaded(before, next)).toContain(said)
})

test('a flag from the start does not confirm an emptied file', () => {
  expect(reloaded([listening(everywhere), auth, allowAll], [], true)).toContain(open)
})
