import { resourceFromAttributes } from '@opentelemetry/resources'
import { type SpanProcessor, TracerProvider } from '@opentelemetry/sdk-trace'
import { SpanExporter } from '../clients/monitoring/tracing/exporter.ts'
import type { MqttHandler, MqttParts } from '../broker/mqtt-handler.ts'
import type { Observer } from '../clients/monitoring/observer.ts'
import { SpanTracing } from '../broker/traced-events.ts'
import { Tracer } from '../clients/monitoring/tracing/tracer.ts'
import type { TracingConfig } from './config/tracing.ts'
import type { Host } from '../base/host.ts'
import { HttpClient } from '../base/platform/http/client.ts'

export interface OpenTracing {
  /** Not typed as `SpanTracing`, because the public types would then need those of OpenTelemetry, which is not installed. */
  readonly tracing: {
    readonly createMqttHandler: (parts: MqttParts) => MqttHandler
    observe(observer: Observer): Observer
  }
  /** Sends the last spans. */
  close(): Promise<void>
}

/** A stop of the node may wait for this time twice. */
const timeoutMs = 2000

/** @param node its name in a cluster */
export function openTracing(
  { url, headers, sampleRatio }: TracingConfig,
  { clock, random, log }: Host,
  version: string,
  node: string | undefined,
): OpenTracing {
  const collector = new HttpClient({ url, headers, timeoutMs, sockets: 1 })
  const resource = resourceFromAttributes({
    'service.name': 'godwit',
    'service.version': version,
    ...(node !== undefined && { 'service.instance.id': node }),
  })
  const exporter = new SpanExporter({ collector, clock, random, log })
  const processor: SpanProcessor = {
    onStart() {},
    onEnd: (span) => exporter.add(span),
    forceFlush: () => exporter.flush(),
    shutdown: () => exporter.close(),
  }
  const spans = new TracerProvider({ resource, spanProcessors: [processor] }).getTracer('godwit')
  return {
    tracing: new SpanTracing(new Tracer({ clock, random, spans, sampleRatio })),
    async close() {
      await exporter.close()
      collector.close()
    },
  }
}
