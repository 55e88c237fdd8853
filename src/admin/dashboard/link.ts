/** The address of the dashboard with a log-in code. Browsers do not send a fragment, so no proxy logs it. */
export function logInLink(adminUrl: string, code: string): string {
  return `${dashboardUrl(adminUrl)}#login=${code}`
}

export function dashboardUrl(adminUrl: string): string {
  // A listener on all addresses also accepts connections on loopback.
  return adminUrl.replace('//0.0.0.0:', '//127.0.0.1:').replace('//[::]:', '//[::1]:').replace(/\/?$/, '/')
}
