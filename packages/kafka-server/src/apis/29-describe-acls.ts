/** DescribeAcls: the rules that match a filter, by resource. */
import { kafkaAclBindingOf, matchesAclFilter } from '@relevo/kafka-protocol/acl-bindings';
import type { AclBinding } from '@relevo/kafka-protocol/acl-bindings';
import { DescribeAclsApi } from '@relevo/kafka-protocol/gen/apis';
import { describeAclsResponse } from '@relevo/kafka-protocol/gen/describe-acls-response';
import { checkAclsEnabled } from '../acl-mode.ts';
import type { KafkaApiHandlerDeps } from '../api-deps.ts';
import { defineKafkaApi } from '../api.ts';
import type { KafkaApi } from '../api.ts';

export const kafkaDescribeAclsApi = (deps: KafkaApiHandlerDeps): KafkaApi =>
  defineKafkaApi(deps, {
    ...DescribeAclsApi,
    handle: async (filter, { caller }) => {
      checkAclsEnabled(deps.securityAdmin);
      const resources = new Map<string, AclBinding & { acls: AclBinding[] }>();
      for (const acl of (await deps.securityAdmin.describe(caller, 'acls')).values()) {
        if (!matchesAclFilter(filter, acl)) continue;
        const key = `${acl.type} ${acl.prefixed} ${acl.name}`;
        const resource = resources.get(key) ?? { ...kafkaAclBindingOf(acl), acls: [] };
        resource.acls.push(kafkaAclBindingOf(acl));
        resources.set(key, resource);
      }
      return describeAclsResponse({ resources: [...resources.values()] });
    },
    refuse: (error) => describeAclsResponse(error),
  });
