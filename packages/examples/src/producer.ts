/** Entry point of the producer service. */
import { once } from 'node:events';
import { createExampleProducerService, type ExampleProducerService } from './producer-service.ts';
import { runService } from './service.ts';
import { SettingsError } from './settings.ts';

/** Listen errors that a retry cannot fix: wrong address, unknown host name, privileged port. */
const NEVER = new Set(['EADDRNOTAVAIL', 'ENOTFOUND', 'EACCES', 'EINVAL']);

await runService('producer', async ({ relevo, settings, logger, signal }) => {
  const { TOPIC: topic, DELIVERY_TIMEOUT_MS: deliveryTimeoutMs, HOST: host, PORT: port } = settings;
  const service = createExampleProducerService(relevo, { topic, deliveryTimeoutMs });
  logger.info({ address: await listen(service, host, port), topic }, 'listening');
  if (!signal.aborted) await once(signal, 'abort');
  await service.close();
});

async function listen(
  service: ExampleProducerService,
  host: string,
  port: number,
): Promise<string> {
  try {
    return await service.listen(host, port);
  } catch (error) {
    const code = error instanceof Error && 'code' in error ? String(error.code) : '';
    if (!NEVER.has(code)) throw error;
    const message = `invalid environment: cannot listen on HOST ${host}, PORT ${port} (${code})`;
    throw new SettingsError(message, { cause: error });
  }
}
