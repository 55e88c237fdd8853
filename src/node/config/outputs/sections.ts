/** The sections `outputs`, `bridges`, `connectors` and `devices`, as a program gives them. */
export interface OutputSections {
  readonly outputs?: Readonly<Record<string, OutputSettings>> | undefined
  readonly bridges?: Readonly<Record<string, BridgeOptions>> | undefined
  readonly connectors?: Readonly<Record<string, ConnectorSettings>> | undefined
  readonly devices?: DeviceOptions | undefined
}

/** The keys of the configuration file. */
export interface DeviceOptions extends Omit<DeviceGroupOptions, 'listed'> {
  readonly groups?: Readonly<Record<string, DeviceGroupOptions>>
  readonly attributes?: Readonly<Record<string, { readonly filter: string; readonly value: string }>>
  /** Attributes such as `site`. An alarm names each value of which most devices are silent. */
  readonly alarmBy?: readonly string[]
  /** Topic filters in which the level `%d` names a device. */
  readonly topics?: readonly (
    string | { readonly topic: string; readonly group?: string; readonly silentAfter?: string }
  )[]
}

interface DeviceGroupOptions {
  /** A time like `15m` or `2d`. */
  readonly silentAfter?: string
  readonly identifyBy?: 'client' | 'user'
  readonly listed?: boolean
}

/** The keys of the configuration file. */
export interface ConnectorSettings {
  readonly to: string
  readonly [key: string]: unknown
}

/** The keys of the configuration file. */
export interface OutputSettings {
  readonly filter?: string | readonly string[]
  readonly to: string
  readonly [key: string]: unknown
}

/** The keys of the configuration file. */
export interface BridgeOptions {
  readonly url: string | readonly string[]
  readonly [key: string]: unknown
}
