/** DeleteAcls: removes the rules that match filters, and tells which those were. */
import {
  kafkaAclBindingOf,
  checkKafkaAclFilter,
  matchesAclFilter,
} from '@relevo/kafka-protocol/acl-bindings';
import { DeleteAclsApi } from '@relevo/kafka-protocol/gen/apis';
import { deleteAclsResponse } from '@relevo/kafka-protocol/gen/delete-acls-response';
import { checkRequestEntryCount } from '@relevo/services/core/request-limits';
import { securityRemovalRecordOf } from '@relevo/services/security/security-records';
import { checkAclsEnabled } from '../acl-mode.ts';
import type { KafkaApiHandlerDeps } from '../api-deps.ts';
import type { KafkaApi } from '../api.ts';
import { defineSecurityChangeApi } from '../security-changes.ts';

/** Limit for (filters in a request) × (stored ACLs), so that matching them cannot block the event loop for long. */
const COMPARISONS_MAX = 20_000_000;

export const kafkaDeleteAclsApi = (deps: KafkaApiHandlerDeps): KafkaApi =>
  defineSecurityChangeApi(deps, {
    ...DeleteAclsApi,
    part: 'acls',
    entriesOf: ({ filters }) => filters,
    recordsOf: (filter, { acls }, { filters }) => {
      checkAclsEnabled(deps.securityAdmin);
      checkKafkaAclFilter(filter);
      checkRequestEntryCount('filters', filters.length, Math.floor(COMPARISONS_MAX / acls.size));
      return [...acls.values()]
        .filter((acl) => matchesAclFilter(filter, acl))
        .map(securityRemovalRecordOf);
    },
    principalOf: ({ principalFilter }) => principalFilter,
    responseOf: (outcomes) =>
      deleteAclsResponse({
        filterResults: outcomes.map(({ records, errorCode, errorMessage }) => ({
          errorCode,
          errorMessage,
          matchingAcls: records
            .filter((record) => record.kind === 'accessRule')
            .map((acl) => ({ ...kafkaAclBindingOf(acl), errorCode, errorMessage })),
        })),
      }),
  });
