/**
 * IncrementalAlterConfigs: sets or unsets individual settings of a topic, broker or group, or adds
 * and removes items in list settings.
 */
import { ApiError } from '@relevo/base/errors';
import { IncrementalAlterConfigsApi } from '@relevo/kafka-protocol/gen/apis';
import type { AlterConfigsResource } from '@relevo/kafka-protocol/gen/incremental-alter-configs-request';
import { resolveIncrementalSettings } from '@relevo/services/core/setting-changes';
import type { SettingChange } from '@relevo/services/core/setting-changes';
import type { KafkaApiHandlerDeps } from '../api-deps.ts';
import type { KafkaApi } from '../api.ts';
import { defineAlterConfigsApi } from '../config-resources.ts';

/** The operations on a setting, indexed by Kafka's `configOperation` number. */
const OPERATIONS = ['set', 'unset', 'append', 'subtract'] as const;

export const kafkaIncrementalAlterConfigsApi = (deps: KafkaApiHandlerDeps): KafkaApi =>
  defineAlterConfigsApi(deps, IncrementalAlterConfigsApi, (resource: AlterConfigsResource) => {
    const changes = changesOf(resource);
    return (present) => resolveIncrementalSettings(present, changes);
  });

const changesOf = ({ configs }: AlterConfigsResource): readonly SettingChange[] =>
  configs.map(({ name, configOperation, value }) => {
    const operation = OPERATIONS[configOperation];
    if (operation === undefined) {
      throw new ApiError('INVALID_REQUEST', `${name}: there is no operation ${configOperation}`);
    }
    if (value === null && operation !== 'unset') {
      const hint = 'give it one, or use the operation DELETE';
      throw new ApiError('INVALID_REQUEST', `${name} has no value: ${hint}`);
    }
    return { name, operation, value: value ?? '' };
  });
