/** How a listener admits clients. Its connections share the object, and a reload changes it. */
export interface ListenerRules {
  /** Name of the listener's own log-ins and permissions; undefined: the general ones apply. */
  readonly authName: string | undefined
  /** Clients without credentials need not log in. */
  readonly allowAnonymous: boolean
  /** Only with `allowAnonymous`: credentials that no log-in method checks are accepted, and rules apply to such a user name. */
  readonly trustUserNames: boolean
  readonly userNameAsClientId: boolean
}

export const defaultListenerRules: ListenerRules = {
  authName: undefined,
  allowAnonymous: false,
  trustUserNames: false,
  userNameAsClientId: false,
}
