/**
 * Translates between this broker's real id and the id that clients of `kafka.proxy` know, in the
 * APIs that describe and alter settings.
 */
import type { BrokerId } from '@relevo/base/ids';
import type { KafkaApi } from '../api.ts';
import { CONFIG_RESOURCE_TYPE } from '../config-entries.ts';
import type { ConfigResource } from '../config-resources.ts';
import { withKafkaApiHandler } from './request-sender.ts';

/** The API keys of DescribeConfigs, AlterConfigs and IncrementalAlterConfigs. */
const OF_SETTINGS: ReadonlySet<number> = new Set([32, 33, 44]);
/** The config resource types whose resource name is a broker id. */
const BROKER_TYPES: ReadonlySet<number> = new Set([
  CONFIG_RESOURCE_TYPE.broker,
  CONFIG_RESOURCE_TYPE.brokerLogger,
]);

interface SettingsRequest {
  readonly resources: readonly ConfigResource[];
}
/** A response to DescribeConfigs (`results`) or to (Incremental)AlterConfigs (`responses`). */
interface SettingsResponse {
  readonly results?: readonly ConfigResource[];
  readonly responses?: readonly ConfigResource[];
}

export function withProxyBrokerIdTranslation(
  api: KafkaApi,
  brokerId: BrokerId,
): KafkaApi | undefined {
  if (!OF_SETTINGS.has(api.key)) return undefined;
  return withKafkaApiHandler<SettingsRequest, SettingsResponse>(api, (request, call, respond) => {
    const told = String(call.client.onlyBroker?.nodeId);
    const own = String(brokerId);
    const resources = request.resources.map((one) => renamed(one, told, own));
    api.serve({ ...request, resources }, call, (answer) => {
      // The cast is safe, because only the three APIs in `OF_SETTINGS` get here.
      const { results, responses, ...rest } = answer as SettingsResponse;
      respond({
        ...rest,
        ...(results && { results: results.map((one) => renamed(one, own, told)) }),
        ...(responses && { responses: responses.map((one) => renamed(one, own, told)) }),
      });
    });
  });
}

const renamed = (resource: ConfigResource, from: string, to: string): ConfigResource =>
  BROKER_TYPES.has(resource.resourceType) && resource.resourceName === from
    ? { ...resource, resourceName: to }
    : resource;
