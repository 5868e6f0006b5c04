import { ACL_CLUSTER_RESOURCE_NAME, type AclAction, type Right } from '@relevo/base/rights';
import type { HttpRouteOutput } from '@relevo/http-api/api';
import { createContext } from 'preact';
import { useContext } from 'preact/hooks';
import { useQuery, type ApiQueryState } from './use-query.ts';

export type ConsoleLoginSession = NonNullable<HttpRouteOutput<'describeSession'>['session']>;

export const SessionContext = createContext<ConsoleLoginSession | undefined>(undefined);

export const useClusterName = (): string | undefined => useContext(SessionContext)?.clusterId;

export const clusterRight = (action: AclAction): Right => ({
  action,
  type: 'cluster',
  name: ACL_CLUSTER_RESOURCE_NAME,
});
export const topicRight = (action: AclAction, name: string): Right => ({
  action,
  type: 'topic',
  name,
});
export const groupRight = (action: AclAction, name: string): Right => ({
  action,
  type: 'group',
  name,
});

export const describeRight = ({ action, type, name }: Right): string =>
  `the right "${action}" on the ${type}${type === 'cluster' ? '' : ` "${name}"`}`;

/**
 * Whether the user has any of these rights (true if none are given). Views check this before they
 * send a request, because a denied request would appear in the audit log.
 */
export function useHasRight(...rights: Right[]): ApiQueryState<boolean> {
  const mustAsk = useContext(SessionContext)?.aclMode === 'enforce' && rights.length > 0;
  const { data, error } = useQuery('checkRights', mustAsk ? { rights } : undefined, 0);
  return mustAsk ? { data: data?.allowed.includes(true), error } : { data: true };
}
