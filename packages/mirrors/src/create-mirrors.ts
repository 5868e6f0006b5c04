/** Creates the broker's components that run mirrors and serve the admin operations on them. */
import { AclCopy } from './acl-copy.ts';
import type { AclCopyDeps } from './acl-copy.ts';
import { GroupOffsets } from './group-offsets.ts';
import type { GroupOffsetsDeps } from './group-offsets.ts';
import { MetadataChanges } from './metadata-changes.ts';
import { MirrorHost } from './mirror-host.ts';
import type { MirrorHostDeps } from './mirror-host.ts';
import { Mirrors } from './mirrors.ts';
import type { MirrorsDeps } from './mirrors.ts';
import { SourceMoments } from './moments/source-moments.ts';
import type { SourceMomentsDeps } from './moments/source-moments.ts';
import { SchemaCopy } from './schema-copy.ts';
import type { SchemaCopyDeps } from './schema-copy.ts';
import { StateImport } from './state/state-import.ts';

export type { Mirrors, SourceMoments };

type Parts =
  | 'host'
  | 'changes'
  | 'groupOffsets'
  | 'schemaCopy'
  | 'aclCopy'
  | 'stateImport'
  | 'sourceMoments';

export type CreateMirrorsDeps = Omit<MirrorsDeps & MirrorHostDeps, Parts> &
  GroupOffsetsDeps &
  SchemaCopyDeps &
  SourceMomentsDeps &
  AclCopyDeps;

export interface MirrorServices {
  /** The operations of administrators on mirrors. */
  readonly mirrors: Mirrors;
  /** Serves consistent snapshots of this cluster's offsets to the remote clusters that mirror it. */
  readonly sourceMoments: SourceMoments;
  /**
   * Runs the mirrors. The broker must serve its RPC routes, notify it of metadata changes, and stop
   * it.
   */
  readonly component: Pick<MirrorHost, 'name' | 'routes' | 'imageChanged' | 'stop'>;
}

export function createMirrors(given: CreateMirrorsDeps): MirrorServices {
  const deps = {
    ...given,
    changes: new MetadataChanges(given),
    groupOffsets: new GroupOffsets(given),
    schemaCopy: new SchemaCopy(given),
    stateImport: new StateImport(given),
    sourceMoments: new SourceMoments(given),
    aclCopy: new AclCopy(given),
  };
  const host = new MirrorHost(deps);
  return {
    mirrors: new Mirrors({ ...deps, host }),
    sourceMoments: deps.sourceMoments,
    component: host,
  };
}
