import { ROOT } from '../../lib/paths.ts';
import type { Site } from './site.ts';

const ignore = () => undefined;
const logger = { debug: ignore, info: ignore, warn: ignore, error: ignore };

export const pipelineAt = ({ libraries }: Site, document: object) =>
  libraries.connect.createPipeline(document, ROOT, { logger });

export async function runWorker(site: Site, document: object, stopped: Promise<unknown>) {
  const stopping = new AbortController();
  void stopped.then(() => stopping.abort());
  const pipeline = await pipelineAt(site, document);
  await site.libraries.connect.runPipeline(site.relevo, pipeline, { signal: stopping.signal });
}
