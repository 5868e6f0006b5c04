/** DescribeAcls: the rules that match a filter, by resource. */
import { bindingOf, matches } from '@relevo/kafka-protocol/acl-bindings';
import type { Binding } from '@relevo/kafka-protocol/acl-bindings';
import { DescribeAclsApi } from '@relevo/kafka-protocol/gen/apis';
import { describeAclsResponse } from '@relevo/kafka-protocol/gen/describe-acls-response';
import { checkEnabled } from '../acl-mode.ts';
import type { ApiDeps } from '../api-deps.ts';
import { api } from '../api.ts';
import type { KafkaApi } from '../api.ts';

export const describeAcls = (deps: ApiDeps): KafkaApi =>
  api(deps, {
    ...DescribeAclsApi,
    handle: async (filter, { caller }) => {
      checkEnabled(deps.securityAdmin);
      const resources = new Map<string, Binding & { acls: Binding[] }>();
      for (const acl of (await deps.securityAdmin.describe(caller, 'acls')).values()) {
        if (!matches(filter, acl)) continue;
        const key = `${acl.type} ${acl.prefixed} ${acl.name}`;
        const resource = resources.get(key) ?? { ...bindingOf(acl), acls: [] };
        resource.acls.push(bindingOf(acl));
        resources.set(key, resource);
      }
      return describeAclsResponse({ resources: [...resources.values()] });
    },
    refuse: (error) => describeAclsResponse(error),
  });
