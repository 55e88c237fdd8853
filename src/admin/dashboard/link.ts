import { lanAddress } from '../http/lan.ts'

/** The address of the dashboard with a log-in code. Browsers do not send a fragment, so no proxy logs it. */
export function logInLink(adminUrl: string, code: string): string {
  return `${dashboardUrl(adminUrl)}#login=${code}`
}

export function dashboardUrl(adminUrl: string): string {
  // A listener on all addresses also accepts connections on loopback.
  return adminUrl.replace('//0.0.0.0:', '//127.0.0.1:').replace('//[::]:', '//[::1]:').replace(/\/?$/, '/')
}

/** The URL at which browsers reach the listener of this process. */
export function browserUrl(listenerUrl: string, config: { publicUrl?: string; lan?: true } = {}): string {
  return config.publicUrl ?? atAddress(listenerUrl, config.lan && lanAddress())
}

/** Puts an address in place of one that only this machine can use. */
export function atAddress(url: string, address: string | undefined): string {
  return address === undefined ? url : url.replace(/(?<=\/\/)(0\.0\.0\.0|127\.0\.0\.1|localhost)(?=:|$)/, address)
}
