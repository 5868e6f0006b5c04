/** Creates the broker's components that run mirrors and serve the admin operations on them. */
import { AclSync } from './acl-sync.ts';
import type { AclSyncDeps } from './acl-sync.ts';
import { GroupOffsetSync } from './group-offset-sync.ts';
import type { GroupOffsetSyncDeps } from './group-offset-sync.ts';
import { MirrorMetadataWriter } from './mirror-metadata-writer.ts';
import { BrokerMirrorManager } from './broker-mirror-manager.ts';
import type { BrokerMirrorManagerDeps } from './broker-mirror-manager.ts';
import { MirrorAdmin } from './mirrors.ts';
import type { MirrorAdminDeps } from './mirrors.ts';
import { FailoverPointSnapshotter } from './moments/failover-point-snapshotter.ts';
import type { FailoverPointSnapshotterDeps } from './moments/failover-point-snapshotter.ts';
import { SchemaSync } from './schema-sync.ts';
import type { SchemaSyncDeps } from './schema-sync.ts';
import { MirroredStateImportRunner } from './state/mirrored-state-import-runner.ts';

export type { MirrorAdmin, FailoverPointSnapshotter };

type Parts =
  | 'host'
  | 'changes'
  | 'groupOffsets'
  | 'schemaCopy'
  | 'aclCopy'
  | 'stateImport'
  | 'sourceMoments';

export type CreateMirroringServicesDeps = Omit<MirrorAdminDeps & BrokerMirrorManagerDeps, Parts> &
  GroupOffsetSyncDeps &
  SchemaSyncDeps &
  FailoverPointSnapshotterDeps &
  AclSyncDeps;

export interface MirrorServices {
  /** The operations of administrators on mirrors. */
  readonly mirrors: MirrorAdmin;
  /** Serves consistent snapshots of this cluster's offsets to the remote clusters that mirror it. */
  readonly sourceMoments: FailoverPointSnapshotter;
  /**
   * Runs the mirrors. The broker must serve its RPC routes, notify it of metadata changes, and stop
   * it.
   */
  readonly component: Pick<BrokerMirrorManager, 'name' | 'routes' | 'imageChanged' | 'stop'>;
}

export function createMirroringServices(given: CreateMirroringServicesDeps): MirrorServices {
  const deps = {
    ...given,
    changes: new MirrorMetadataWriter(given),
    groupOffsets: new GroupOffsetSync(given),
    schemaCopy: new SchemaSync(given),
    stateImport: new MirroredStateImportRunner(given),
    sourceMoments: new FailoverPointSnapshotter(given),
    aclCopy: new AclSync(given),
  };
  const host = new BrokerMirrorManager(deps);
  return {
    mirrors: new MirrorAdmin({ ...deps, host }),
    sourceMoments: deps.sourceMoments,
    component: host,
  };
}
