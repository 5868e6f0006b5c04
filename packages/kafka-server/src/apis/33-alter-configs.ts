/** AlterConfigs: a topic, broker or group gets the given settings and loses all others. IncrementalAlterConfigs has replaced it. */
import { ApiError } from '@relevo/base/errors';
import type { AlterConfigsResource } from '@relevo/kafka-protocol/gen/alter-configs-request';
import { AlterConfigsApi } from '@relevo/kafka-protocol/gen/apis';
import { resolveSettingsReplacement } from '@relevo/services/core/setting-changes';
import type { KafkaApiHandlerDeps } from '../api-deps.ts';
import type { KafkaApi } from '../api.ts';
import { defineAlterConfigsApi } from '../config-resources.ts';

export const kafkaAlterConfigsApi = (deps: KafkaApiHandlerDeps): KafkaApi =>
  defineAlterConfigsApi(deps, AlterConfigsApi, (resource: AlterConfigsResource) => {
    const wanted = settingsOf(resource);
    return (present) => resolveSettingsReplacement(present, wanted);
  });

const settingsOf = ({ configs }: AlterConfigsResource): ReadonlyMap<string, string> =>
  new Map(
    configs.map(({ name, value }) => {
      if (value !== null) return [name, value];
      const hint = 'leave it out to reset it to its default';
      throw new ApiError('INVALID_REQUEST', `${name} has no value: ${hint}`);
    }),
  );
