import type { Affiliation } from '../../clients/access/identity.ts'
import type { Rotation } from '../../clients/access/login/old-password.ts'
import type { BrokerServices } from '../../clients/broker-services.ts'
import type { DesiredStatus } from './desired-status.ts'
import type { Device } from './device.ts'
import type { Readings } from './readings.ts'
import type { Runs } from './runs.ts'
import type { DeviceSettings } from './settings.ts'
import type { DeviceTable } from './table.ts'
import type { TimeLag } from './time-lag.ts'

export interface DirectoryUser extends Affiliation {
  /** Its old password was valid when the user was read. */
  readonly rotation?: Rotation
}

/** The users of the files and of the store. */
export interface UserDirectory {
  readonly size: number
  get(user: string): DirectoryUser | undefined
  /** Whether the old password of a user is still valid. Only needed if users have a `rotation`. */
  isValid?(user: string, rotation: Rotation): boolean
  /** Whether a user is a person who logs in to the dashboard, and so need not ever connect. */
  isPerson?(user: Affiliation): boolean
  /** Each name once. */
  names(): Iterable<string>
  /** Only if the store has the other users. A reload then changes only these, and the stored ones need not be parsed again. */
  readonly namesInFiles?: (() => Iterable<string>) | undefined
  /** Empty: `get` does not know the user. */
  accountOf(user: string): string
}

export const noUsers: UserDirectory = { size: 0, get: () => undefined, names: () => [], accountOf: () => '' }

/** What the parts of the list share. */
export interface DeviceContext extends Pick<BrokerServices, 'clock' | 'store' | 'accounts' | 'identities'> {
  readonly table: DeviceTable
  readonly runs: Runs
  readonly lag: TimeLag
  readonly readings: Readings
  desiredOf: (device: Device) => DesiredStatus | undefined
  // A reload replaces these two.
  settings: DeviceSettings
  users: UserDirectory
}

/** Whether the user of a row was deleted. */
export function hasEnded({ accounts }: DeviceContext, user: string | undefined, account: string): boolean {
  return account !== '' && accounts.hasEnded(user, account)
}
