/** The mirrors of a broker, and the service that manages them. */
import { AclCopy } from '../../mirrors/acl-copy.ts';
import type { AclCopyDeps } from '../../mirrors/acl-copy.ts';
import { GroupOffsets } from '../../mirrors/group-offsets.ts';
import type { GroupOffsetsDeps } from '../../mirrors/group-offsets.ts';
import { MetadataChanges } from '../../mirrors/metadata-changes.ts';
import { MirrorHost } from '../../mirrors/mirror-host.ts';
import type { MirrorHostDeps } from '../../mirrors/mirror-host.ts';
import { SchemaCopy } from '../../mirrors/schema-copy.ts';
import type { SchemaCopyDeps } from '../../mirrors/schema-copy.ts';
import { Mirrors } from './mirrors.ts';
import type { MirrorsDeps } from './mirrors.ts';

type Parts = 'host' | 'changes' | 'groupOffsets' | 'schemaCopy' | 'aclCopy';

export function createMirrors(
  given: Omit<MirrorsDeps & MirrorHostDeps, Parts> &
    GroupOffsetsDeps &
    SchemaCopyDeps &
    AclCopyDeps,
): { readonly mirrors: Mirrors; readonly component: MirrorHost } {
  const deps = {
    ...given,
    changes: new MetadataChanges(given),
    groupOffsets: new GroupOffsets(given),
    schemaCopy: new SchemaCopy(given),
    aclCopy: new AclCopy(given),
  };
  const host = new MirrorHost(deps);
  return { mirrors: new Mirrors({ ...deps, host }), component: host };
}
