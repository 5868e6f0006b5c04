import type { Tracing } from './tracing.ts';

/** Imports OpenTelemetry on demand, so that programs without tracing never load it. */
export async function loadTracing(clientId: string): Promise<Tracing> {
  const { OpenTelemetry } = await import('./open-telemetry.ts');
  return new OpenTelemetry(clientId);
}
