/** The sections `outputs`, `bridges` and `connectors`, as a program gives them. */
export interface OutputSections {
  readonly outputs?: Readonly<Record<string, OutputSettings>> | undefined
  readonly bridges?: Readonly<Record<string, BridgeOptions>> | undefined
  readonly connectors?: Readonly<Record<string, ConnectorSettings>> | undefined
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
