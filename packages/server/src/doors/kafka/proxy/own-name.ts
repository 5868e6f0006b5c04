/** APIs for settings name brokers by their ids. Clients of `kafka.proxy` know this broker under another one. */
import type { BrokerId } from '@relevo/base/ids';
import type { KafkaApi } from '../api.ts';
import { RESOURCE } from '../config-entries.ts';
import type { Resource } from '../config-resources.ts';
import { serving } from './ask.ts';

/** DescribeConfigs, AlterConfigs, IncrementalAlterConfigs. */
const OF_SETTINGS: ReadonlySet<number> = new Set([32, 33, 44]);
/** Types of resources whose names are ids of brokers. */
const BROKER_TYPES: ReadonlySet<number> = new Set([RESOURCE.broker, RESOURCE.brokerLogger]);

interface SettingsRequest {
  readonly resources: readonly Resource[];
}
/** The responses of the three APIs have one of these lists. */
interface SettingsResponse {
  readonly results?: readonly Resource[];
  readonly responses?: readonly Resource[];
}

export function withOwnName(api: KafkaApi, brokerId: BrokerId): KafkaApi | undefined {
  if (!OF_SETTINGS.has(api.key)) return undefined;
  return serving<SettingsRequest, SettingsResponse>(api, (request, call, respond) => {
    const told = String(call.client.onlyBroker?.nodeId);
    const own = String(brokerId);
    const resources = request.resources.map((one) => renamed(one, told, own));
    api.serve({ ...request, resources }, call, (answer) => {
      // The APIs have this type.
      const { results, responses, ...rest } = answer as SettingsResponse;
      respond({
        ...rest,
        ...(results && { results: results.map((one) => renamed(one, own, told)) }),
        ...(responses && { responses: responses.map((one) => renamed(one, own, told)) }),
      });
    });
  });
}

const renamed = (resource: Resource, from: string, to: string): Resource =>
  BROKER_TYPES.has(resource.resourceType) && resource.resourceName === from
    ? { ...resource, resourceName: to }
    : resource;
