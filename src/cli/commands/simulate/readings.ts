import { createHash } from 'node:crypto'

export interface DeviceReading {
  readonly telemetry: { readonly sequence: number; readonly temperature: number; readonly humidity: number }
  readonly heating: boolean
  /** The device loses its connection afterwards. */
  readonly drops: boolean
}

/** The readings of a thermostat that keeps 20 to 22 °C. They depend only on the arguments, not on timing. */
export function* readingsOf(
  seed: number,
  device: number,
  count: number,
  dropPercent: number,
): Generator<DeviceReading> {
  let temperature: number | undefined
  let heating = false
  for (let sequence = 0; sequence < count; sequence++) {
    const bytes = createHash('sha256').update(`${seed} ${device} ${sequence}`).digest()
    const random = (index: number): number => bytes.readUInt32LE(index * 4) / 2 ** 32
    temperature = (temperature ?? 19 + 4 * random(0)) + (heating ? 0.4 : -0.3) * random(1)
    heating = temperature < (heating ? 22 : 20)
    const humidity = Math.round(90 - 2 * temperature + 2 * random(2))
    const telemetry = { sequence, temperature: Number(temperature.toFixed(2)), humidity }
    yield { telemetry, heating, drops: random(3) * 100 < dropPercent }
  }
}
