/** The logins, rights, quotas and audit log of a node. */
import { ANONYMOUS_PRINCIPAL } from '@relevo/base/ports';
import type { ConnectionPeer } from '@relevo/base/ports';
import type { StateMemoryBudgets } from '@relevo/base/state-budgets';
import { isClusterUnused } from '@relevo/controller/archive/restore-commands';
import type { NodeComponent } from '@relevo/node/component';
import {
  aclModeOf,
  hasAuthentication,
  httpListenerName,
  listenerSecurityOf,
} from '@relevo/node/config/listener-security';
import type { NodeConfig } from '@relevo/node/config/node-config';
import type { LiveNodeSettings } from '@relevo/node/config/live-node-settings';
import type { ControllerAdminClient } from '@relevo/node/lifecycle/admin-client';
import type { MetadataFreshness } from '@relevo/node/lifecycle/metadata-freshness';
import type { NodeDeps } from '@relevo/node/node-deps';
import { AccessControl } from '../core/access.ts';
import type { Authorizer } from '../core/access.ts';
import { canonicalHost } from '../core/caller.ts';
import { AclAuthorizer } from './acl-authorizer.ts';
import { AuditWriter } from './audit-writer.ts';
import type { AuditWriterDeps } from './audit-writer.ts';
import { AuditLog } from './audit.ts';
import { Authenticator } from './authenticator.ts';
import { PasswordVerifier } from './passwords.ts';
import { ClientQuotas } from './quotas.ts';
import { SecurityAdmin } from './security-admin.ts';
import { RevocableAuthSessionTracker } from './revocable-auth-session-tracker.ts';

/** The security services that the protocol handlers (doors) use. */
export interface SecurityServices {
  readonly logins: Authenticator;
  readonly passwords: PasswordVerifier;
  readonly sessions: RevocableAuthSessionTracker;
  readonly quotas: ClientQuotas;
  readonly securityAdmin: SecurityAdmin;
}

export interface SecurityDeps
  extends NodeDeps, Pick<AuditWriterDeps, 'image' | 'brokerCalls' | 'partitions'> {
  readonly stateBudgets: StateMemoryBudgets;
  readonly settings: LiveNodeSettings;
  readonly freshness: MetadataFreshness;
  readonly topicsOfMqttFilter: (filter: string) => readonly string[];
  readonly controller: ControllerAdminClient;
}

export interface Security extends SecurityServices {
  readonly access: AccessControl;
  readonly admitMonitor: (
    origin: ConnectionPeer,
    authorization: string | undefined,
  ) => Promise<void>;
  /**
   * Ends client sessions whose credentials or permissions are revoked. It must start before the
   * network listeners, and must get each metadata update before the services that answer clients.
   */
  readonly revocations: NodeComponent;
  /**
   * The audit log. It writes its last events when it stops, so it must be stopped while other
   * brokers can still be called.
   */
  readonly auditLog: NodeComponent;
}

/** Creates a node's security services. A custom authorizer, if passed, is used instead of ACLs and `acl.mode`. */
export function createSecurity(
  config: NodeConfig,
  deps: SecurityDeps,
  given?: Authorizer,
): Security {
  const { image, settings, metrics } = deps;
  const current = settings.view((now) => ({
    mode: aclModeOf(now),
    hasLogins: hasAuthentication(now),
  }));
  let isStopped = false;
  const isOn = (): boolean => !isStopped && (current.hasLogins || current.mode !== 'off');
  const writer = new AuditWriter(config['offsets.topic.replication.factor'], {
    ...deps,
    onDropped: (count) => audit.emit({ kind: 'dropped' }, count),
  });
  const audit: AuditLog = new AuditLog(config['node.id'], {
    ...deps,
    isOn,
    write: (event) => writer.write(event),
  });
  const quotas = new ClientQuotas(deps);
  const authorizer = new AclAuthorizer(config, image, deps.topicsOfMqttFilter);
  const denials = metrics.counter(
    'relevo_access_denied_total',
    'Operations that were refused for lack of a right.',
  );
  const access = new AccessControl(given ?? authorizer, {
    mode: () => (given ? 'enforce' : current.mode),
    audit,
    quotas,
    denials,
  });
  const passwords = new PasswordVerifier(deps);
  const sessions = new RevocableAuthSessionTracker(config['security.stale.metadata.max.ms'], {
    ...deps,
    awaitsRestore: () => config['backup.restore.wait'] && isClusterUnused(image()),
    isBroker: deps.partitions !== undefined,
    access,
    passwords,
  });
  const parts = { ...deps, access, audit, authorizer, passwords, sessions };
  const logins = new Authenticator(config, parts);
  metrics.measure(
    'relevo_certificate_expiry_timestamp_seconds',
    "When the node's TLS certificate, or that of its CA, expires.",
    () =>
      (deps.certificates?.() ?? []).map(({ kind, expiresMs }) => ({
        value: expiresMs / 1000,
        labels: { kind },
      })),
  );
  metrics.measure(
    'relevo_tls_files_refused',
    '1 while the node keeps its earlier TLS files, because the changed ones would not work.',
    () => [{ value: deps.tlsRefusal?.() === undefined ? 0 : 1 }],
  );
  let seen = { image: image(), mode: current.mode };
  const revocations: NodeComponent = {
    name: 'logins and rights',
    start: () => {
      if (isOn()) sessions.sweep();
      return passwords.start();
    },
    imageChanged: (_, now) => {
      const { image: before, mode } = seen;
      seen = { image: now, mode: current.mode };
      const isNewMode = mode !== current.mode;
      const mayEndLogins =
        before.credentials !== now.credentials || before.endedSessions !== now.endedSessions;
      if (isOn() && (isNewMode || mayEndLogins)) sessions.sweep();
      if (isNewMode) audit.flush();
      if (
        isNewMode ||
        before.acls !== now.acls ||
        before.roleMembers !== now.roleMembers ||
        before.deletedUsers !== now.deletedUsers
      )
        access.rulesChanged();
    },
    stop: () => sessions.stop(),
  };
  const auditLog: NodeComponent = {
    name: 'audit log',
    stop: () => {
      isStopped = true;
      audit.flush();
      return writer.stop();
    },
  };
  return {
    access,
    passwords,
    sessions,
    quotas,
    logins,
    admitMonitor: monitorGate(config, { ...parts, logins }),
    securityAdmin: new SecurityAdmin(parts),
    revocations,
    auditLog,
  };
}

/**
 * Returns a function that authorizes HTTP requests for a node's metrics and warnings. If the HTTP
 * listener has no authentication configured, it allows everyone.
 */
const monitorGate =
  (
    config: NodeConfig,
    { logins, access }: Pick<Security, 'logins' | 'access'>,
  ): Security['admitMonitor'] =>
  async ({ host, tls }, authorization) => {
    const listener = httpListenerName(config);
    const security = listenerSecurityOf(config, listener);
    if (security.login === 'none') return;
    const caller = {
      principal: ANONYMOUS_PRINCIPAL,
      listener,
      address: host,
      host: canonicalHost(host),
      clientId: '',
      protocol: 'http',
    };
    const { principal } = await logins.withHeader({ caller, security, tls }, authorization);
    access.check({ ...caller, principal }, 'describeCluster', 'cluster');
  };
