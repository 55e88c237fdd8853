import { createContext, type VNode } from 'preact'
import { useContext, useEffect, useState } from 'preact/hooks'
import { type AnswerOf, api } from '../api/index.ts'
import { includes, type Scope } from '../api/scopes.ts'
import { call, loggedOut } from './api.ts'
import { Card, type Parent, Problem } from './components/display.tsx'
import { Field, Form } from './components/form.tsx'

type Login = AnswerOf<typeof api.logIn.show>

const Current = createContext<Login | undefined>(undefined)

export function useLogin(): Login {
  return useContext(Current)!
}

export function useScope(needed: Scope): boolean {
  return includes(useLogin().scope, needed)
}

/** Whether the login is limited to some devices. It can then use only the routes for devices, commands and desired values. */
export function useIsLimited(): boolean {
  return useLogin().limit !== undefined
}

/** Shows its children after the log-in. */
export function LoggedIn({ children }: Parent): VNode | null {
  const [state, setState] = useState<{ login?: Login; error?: string }>()
  useEffect(() => {
    const start = (): void =>
      void logIn().then(
        (login) => setState({ login }),
        ({ message }: Error) => setState({ error: message }),
      )
    const end = (): void => {
      // The dialog may show the new password that has ended this login.
      const dialog = document.querySelector('dialog[open][data-has-outcome=true]')
      if (dialog) dialog.addEventListener('close', end)
      else setState((before) => (before?.login ? {} : before))
    }
    addEventListener(loggedOut, end)
    // A link that is pasted into an open tab does not load the page again.
    addEventListener('hashchange', () => codeInAddress() !== undefined && start())
    start()
  }, [])
  if (state === undefined) return null
  if (state.login) return <Current.Provider value={state.login}>{children}</Current.Provider>
  return (
    <main class="login">
      <h1 class="brand">godwit</h1>
      <Card title="Log in">
        <Problem text={state.error} />
        <LogInForms done={(login) => setState({ login })} />
      </Card>
    </main>
  )
}

function LogInForms({ done }: { done: (login: Login) => void }): VNode | null {
  const [hasPasswords, setHasPasswords] = useState<boolean>()
  useEffect(() => {
    call(api.logIn.methods, {}).then(
      ({ password }) => setHasPasswords(password),
      () => setHasPasswords(false),
    )
  }, [])
  if (hasPasswords === undefined) return null
  const withToken = (
    <>
      <p class="hint">
        Run <code>godwit dashboard</code> and open the link that it prints. Or enter a token, such as the one in the
        file <code>admin-token</code> of the data directory.
      </p>
      <Form submit="Log in" run={async ({ token = '' }) => done(await call(api.logIn.create, { token: token.trim() }))}>
        <Field label="Token" name="token" type="password" required />
      </Form>
    </>
  )
  if (!hasPasswords) return withToken
  return (
    <>
      <Form
        submit="Log in"
        run={async ({ user = '', password = '' }) => done(await call(api.logIn.create, { user, password }))}
      >
        <Field label="Name" name="user" autocomplete="username" required />
        <Field label="Password" name="password" type="password" autocomplete="current-password" required />
      </Form>
      <details>
        <summary>Use a link or a token</summary>
        {withToken}
      </details>
    </>
  )
}

function codeInAddress(): string | undefined {
  return /^#login=(.*)$/.exec(location.hash)?.[1]
}

async function logIn(): Promise<Login | undefined> {
  const code = codeInAddress()
  const existing = (): Promise<Login | undefined> =>
    call(api.logIn.show, {}).catch((error: Error) => {
      // Other errors say why a person whom a proxy has logged in gets no access.
      if (error.cause !== 401 && code === undefined) throw error
      return undefined
    })
  if (code === undefined) return existing()
  location.replace('#/')
  try {
    return await call(api.logIn.create, { code })
  } catch (error) {
    // This browser may have used the link before.
    const login = await existing()
    if (login) return login
    throw error
  }
}
